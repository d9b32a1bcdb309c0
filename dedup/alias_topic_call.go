package dedup

// Applications look a call up at its provider by the record's ID or by the idempotency key, which is
// derived from that ID. So a call's record keeps the message's plain ID, even if the key includes a
// topic. The first topic that uses an ID becomes its owner. Only the calls of other topics are
// recorded under an ID that includes the topic.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"time"
)

// ownerIDPrefix begins the ID of the record that names the owner of a plain ID. That record is
// CallDone. Its Result is the owner's ID with the topic, and its Request is that of the owner's call.
// The prefix is stored, so it must not change.
const ownerIDPrefix = "onceline-owner:"

// onceOnTopic works like Once, for a key that includes a topic.
func (c *Calls) onceOnTopic(ctx context.Context, k Key, request []byte, do func(ctx context.Context, key string) ([]byte, error)) (Outcome, error) {
	defer c.stats.begin(1, c.o.Took).end()
	id, err := c.recordIDOnTopic(ctx, k, request)
	if err != nil {
		return c.stats.count(Unknown), err
	}
	outcome, _, err := c.once(ctx, id, request, do)
	return c.stats.count(outcome), err
}

// recordIDOnTopic returns the ID of the call's record, which is k.plainID or k.ID.
func (c *Calls) recordIDOnTopic(ctx context.Context, k Key, request []byte) (string, error) {
	if len(k.ID) > maxCallID {
		return k.plainID, nil
	}
	// This record can outlive the one that names the owner.
	if own, err := c.load(ctx, c.consumer, k.ID, time.Time{}); err != nil || own.mayHaveRun() {
		return k.ID, err
	}
	plain, err := c.load(ctx, c.consumer, k.plainID, time.Time{})
	if err != nil {
		return "", err
	}

	now, sum := time.Now(), sha256.Sum256(request)
	owner := Call{Consumer: c.consumer, ID: ownerIDPrefix + k.plainID, State: CallDone, First: now, Changed: now, Due: now,
		Result: []byte(k.ID), Request: sum[:]}
	if plain.mayHaveRun() {
		owner, err = c.load(ctx, c.consumer, owner.ID, time.Time{})
	} else {
		owner, err = c.add(ctx, owner)
	}

	// If the plain record has this request and the owner has another or none, a process that
	// ignores topics has begun this call.
	hasThisRequest := plain.mayHaveRun() && (plain.Request == nil || bytes.Equal(plain.Request, sum[:]))
	isBegunWithoutTopic := hasThisRequest && !bytes.Equal(owner.Request, sum[:])
	if string(owner.Result) == k.ID || isBegunWithoutTopic {
		return k.plainID, err
	}
	return k.ID, err
}
