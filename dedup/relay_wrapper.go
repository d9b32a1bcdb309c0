package dedup

import (
	"fmt"
	"log/slog"

	"github.com/onceline/onceline/dedup/internal/relayhub"
)

// OutboxWrapper is an [OutboxStore] that wraps another one, for example for tracing. If the inner
// store comes from [Open] or from a package of a SQL store, the wrapper's relays share what the
// relays of that store share (see [Relay]).
//
// A relay still calls the wrapper's methods to verify the store and to run each turn. It uses the
// inner store directly to find the topics that have messages, and to record the result of a Publish
// that has outlasted its turn.
//
// Without this method, a relay reaches the database only through the wrapper, and may find a
// message only after a second. It then logs a warning, unless [RelayOptions].Poll is set.
type OutboxWrapper interface {
	// UnwrapOutbox returns the inner store. It must return nil if the wrapper changes the topics or
	// the database that a call reaches, or has to see the result of every message. The relays then
	// share nothing, and log no warning. A type that embeds a wrapper inherits this method, and may
	// have to override it.
	UnwrapOutbox() OutboxStore
}

// maxWrappers ends the unwrapping of a store that returns itself.
const maxWrappers = 100

// unwrapDB returns the underlying store of a [DB], and any other store as it is.
func unwrapDB(store OutboxStore) OutboxStore {
	if db, ok := store.(*DB); ok && db != nil {
		return db.SQLStore
	}
	return store
}

// innermostStore returns the store below all wrappers, or nil if a wrapper hides it.
func innermostStore(store OutboxStore) OutboxStore {
	for range maxWrappers {
		store = unwrapDB(store)
		wrapper, ok := store.(OutboxWrapper)
		if !ok {
			break
		}
		store = wrapper.UnwrapOutbox()
	}
	return store
}

// warnIfUnshared logs a warning if the store may be a wrapper that slows the relay down by accident.
// The warning doesn't go to ErrorHook, because nothing has failed.
func (r *Relay) warnIfUnshared() {
	inner := innermostStore(r.store)
	if inner == nil || relayhub.IsOwner(inner) || r.poll > 0 {
		return
	}
	slog.Warn("dedup: the relay's store is not one of the SQL stores, so the relay polls and takes connections on its own, and may find a message only after a second",
		"topic", r.topic, "store", fmt.Sprintf("%T", inner),
		"remedy", "if the store wraps a SQL store, implement dedup.OutboxWrapper; otherwise set RelayOptions.Poll")
}
