package stream

// Authorize sets the function that decides whether a user has the permission
// "configure", "write" or "read" on a stream. The default allows everything,
// and so does a login by SASL EXTERNAL. f is called with the server's lock
// held.
func Authorize(f func(user, permission, stream string) bool) Option {
	return func(o *options) { o.authorize = f }
}

// requiredPermission returns the permission that a request needs on its stream,
// or "" if it needs none (RMS-F-20).
func (c *conn) requiredPermission(f *frame) string {
	switch f.key {
	case cmdCreate, cmdDelete:
		return "configure"
	case cmdDeclarePublisher:
		return "write"
	case cmdSubscribe, cmdQueryOffset, cmdQueryPublisherSeq, cmdStreamStats:
		return "read"
	case cmdStoreOffset:
		if c.server.versionAtLeast(4, 0) {
			return "read"
		}
		return "write"
	}
	return ""
}

// withPermissionCheck wraps do with a permission check. If the user lacks the
// permission, the returned action sends an error instead of calling do.
// StoreOffset has no response, so it is dropped silently.
func (c *conn) withPermissionCheck(f *frame, do requestAction) requestAction {
	may := c.server.opts.authorize
	if may == nil || c.user == "" {
		return do
	}
	permission := c.requiredPermission(f)
	if permission == "" {
		return do
	}
	return func() bool {
		if may(c.user, permission, f.stream) {
			return do()
		}
		c.failLocked(f, codeAccessRefused)
		return false
	}
}
