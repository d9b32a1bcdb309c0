package driver

import (
	"sync"

	"github.com/onceline/onceline/broker"
)

// These pools hold empty slices, as *[]broker.Delivery and *[]lease. Consume copies each
// delivery at once, and a Batch copies each lease, so without the pools these slices would be a
// large part of a receiver's garbage.
var spareDeliveries, spareLeases sync.Pool

// RecycleDeliveries lets a later Receive reuse ds, which Receive has returned. Consume calls it
// unless the receiver is wrapped, because a wrapper may still use ds.
func (r *receiver) RecycleDeliveries(ds []broker.Delivery) { recycleSlice(&spareDeliveries, ds) }

// recycleSlice clears s and puts it into the pool.
func recycleSlice[T any](pool *sync.Pool, s []T) {
	if cap(s) > 1 { // a single delivery shares its allocation with its handle; see newBatch
		clear(s)
		pool.Put(new(s[:0]))
	}
}

// takeSlice returns an empty slice with room for at least n elements.
func takeSlice[T any](pool *sync.Pool, n int) []T {
	if spare, ok := pool.Get().(*[]T); ok && cap(*spare) >= n {
		return *spare
	}
	return make([]T, 0, n)
}
