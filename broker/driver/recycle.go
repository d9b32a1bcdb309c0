package driver

import (
	"sync"

	"github.com/onceline/onceline/broker"
)

// spareDeliveries holds empty slices of deliveries, as *[]broker.Delivery. Consume copies each
// delivery at once, so without the pool these slices would be a large part of its garbage.
var spareDeliveries sync.Pool

// RecycleDeliveries lets a later Receive reuse ds, which Receive has returned. Consume calls it
// unless the receiver is wrapped, because a wrapper may still use ds.
func (r *receiver) RecycleDeliveries(ds []broker.Delivery) {
	if cap(ds) > 1 { // a single delivery shares its allocation with its handle; see newBatch
		clear(ds)
		spareDeliveries.Put(new(ds[:0]))
	}
}

// makeDeliveries returns an empty slice with room for at least n deliveries.
func makeDeliveries(n int) []broker.Delivery {
	if spare, ok := spareDeliveries.Get().(*[]broker.Delivery); ok && cap(*spare) >= n {
		return *spare
	}
	return make([]broker.Delivery, 0, n)
}
