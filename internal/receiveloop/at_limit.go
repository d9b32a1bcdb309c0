package receiveloop

// AtLimit marks an adapter's report that the broker withholds messages because of unsettled ones.
// Renewing a lease settles nothing, so package driver keeps such an error in Health.Err after a
// renewal. The mark doesn't change the error's text or kind.
type AtLimit struct{ Err error }

func (a *AtLimit) Error() string { return a.Err.Error() }

func (a *AtLimit) Unwrap() error { return a.Err }
