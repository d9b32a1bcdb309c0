// Package handover lets a consumer loop mark the deliveries whose handlers are running. A
// receiver waits for these handlers before it gives up a partition or closes. Otherwise the next
// consumer could handle later messages of a key first. Unmarked deliveries delay nothing.
package handover

// Handle is a delivery's handle, or a wrapper of it.
type Handle interface{ As(target any) bool }

// Marker is implemented by the handles of package driver. A wrapped handle provides it through
// As.
type Marker interface {
	BeginHandling() bool
	EndHandling()
}

// HandlerKey is a context key that has a value in the context of a handler. A Close with such a
// context doesn't wait for handlers, because it would wait for its own caller.
type HandlerKey struct{}

// Begin marks a delivery before its handler runs. It returns false if the receiver is giving the
// message up, and the handler must then not run. It doesn't block, and h may be nil.
func Begin(h Handle) bool {
	m := markerOf(h)
	return m == nil || m.BeginHandling()
}

// End removes the mark. Call it after the handler has returned and its result has been settled.
// It is idempotent and doesn't block, and h may be nil.
func End(h Handle) {
	if m := markerOf(h); m != nil {
		m.EndHandling()
	}
}

func markerOf(h Handle) Marker {
	if m, ok := h.(Marker); ok || h == nil {
		return m
	}
	defer func() { _ = recover() }() // a test double may embed a nil handle
	var m Marker
	h.As(&m)
	return m
}
