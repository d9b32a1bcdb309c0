//go:build newest

package facts_test

// clientAckBatch is the most ack IDs in a request of the newest SDK (PS-F-15).
const clientAckBatch = 1000
