//go:build !newest

package facts_test

// clientAckBatch is the most ack IDs in a request of the SDK that go.mod requires (PS-F-15).
const clientAckBatch = 2500
