package entities

import (
	"context"
	"errors"
	"slices"

	"github.com/onceline/onceline/broker"
)

// FindDeadLetter returns the dead-letter topic of the group e. Unless e states one, that is the
// stored topic, or else the default. Such a topic is returned only if its messages can be counted.
// Otherwise the result is empty.
func FindDeadLetter(ctx context.Context, c broker.Conn, e broker.Entity) (string, error) {
	if e.DeadLetter != "" || e.Group == "" {
		return e.DeadLetters().Topic, nil
	}

	letters, err := DeadLettersOf(ctx, c, e)
	if err != nil || letters.Topic == "" {
		return "", err
	}
	switch _, err := broker.BacklogOf(ctx, c, letters); {
	case isMissingOrRefused(err):
		return "", nil
	case err != nil:
		return "", err
	}
	return letters.Topic, nil
}

// DeadLettersOf is like e.DeadLetters for a group that states no dead-letter topic, but prefers the
// stored topic to the default. The result may not exist.
func DeadLettersOf(ctx context.Context, c broker.Conn, e broker.Entity) (broker.Entity, error) {
	var describe GroupDescriber
	if c.As(&describe) {
		stored, err := describe(ctx, e)
		if err != nil && !isMissingOrRefused(err) {
			return broker.Entity{}, err
		}
		e.DeadLetter = stored.DeadLetter
	}
	return e.DeadLetters(), nil
}

// SourceMatcher is implemented by an adapter's connection if the Source of a group's dead letters can
// differ from the result of driver.GroupedConn.
type SourceMatcher interface {
	// MatchSource returns a function that reports whether a dead letter's Source is the group e. That
	// result is in e.Subscription. The group may have been deleted.
	MatchSource(ctx context.Context, e broker.Entity) (func(source string) bool, error)
}

func isMissingOrRefused(err error) bool {
	kinds := []error{broker.ErrNotFound, broker.ErrInvalid, broker.ErrUnsupported, broker.ErrConflict, broker.ErrUnauthorized, broker.ErrRefused}
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}
