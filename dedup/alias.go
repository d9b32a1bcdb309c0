package dedup

import (
	"context"
	"slices"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/origin"
)

// KeyOf returns the key that the handlers of this package use for m. For a message that Onceline
// published, that is Key{ID: m.ID}.
//
// A producer that doesn't use Onceline may have sent m to SQS FIFO, Service Bus or NATS. m.ID
// then identifies only this stored copy, and the producer's retry arrives with a different ID.
// For such a message, the returned key has extra, hidden information, so that an inbox still
// recognizes the retries as duplicates. The key also matches a marker that was stored under the
// dedup ID exactly as the producer set it.
//
// You may set Consumer and At in the returned key. If you change its ID, the key matches only that
// ID.
func KeyOf(m *broker.Message) Key {
	o, _ := origin.Of(m)
	return Key{ID: m.ID, origin: o}
}

// keyOf returns the key of a delivery.
func (h *handling) keyOf(d *broker.Delivery) Key {
	k := h.key(d)
	o, foreign := origin.Of(&d.Message)
	if !foreign {
		return k
	}
	if k.ID != d.ID {
		// The KeyFrom function may have derived k from the message's ID. Call it again with
		// the producer's dedup ID to get the key for that ID. A panic is ignored: if the
		// function can't parse the dedup ID, it has never stored a marker for it.
		other := *d
		other.ID, o.DedupID = o.DedupID, ""
		_ = recoverPanic(func() error { o.DedupID = h.key(&other).ID; return nil })
	}
	if o.ID = k.ID; o.DedupID != "" && o.DedupID != k.ID {
		k.origin = o
	}
	return k
}

// hasAliases reports whether k has [aliases], which is true for a message from
// a producer that doesn't use Onceline.
func (k *Key) hasAliases() bool { return k.origin.DedupID != "" && k.origin.ID == k.ID }

// aliases are the additional markers of a message from a producer that doesn't use Onceline. The
// ID of such a message differs between the producer's retries, so the marker of the ID can't
// detect them. For any other message, all fields are zero.
type aliases struct {
	// content is the marker of the message's dedup ID and content, which are the same in the
	// producer's retries. It is zero if retries can't be recognized.
	content Marker
	// dedupID is the marker of the bare dedup ID, exactly as the producer set it. Processes
	// that run commit 2ab4381 or set trust-dedup-id check only this marker. Writing it keeps
	// them from applying the message again.
	dedupID Marker
	// tag is written together with dedupID, and shows that a process that knows aliases
	// wrote dedupID. If the tag exists, dedupID is ignored and the content marker
	// identifies duplicates, because the producer may reuse a dedup ID for different
	// messages.
	tag Marker
}

// aliasesOf returns the aliases of a valid key. consumer is used if the key names none.
func aliasesOf(k Key, consumer string) (a aliases) {
	if !k.hasAliases() {
		return a
	}
	if k.Consumer == "" {
		k.Consumer = consumer
	}
	k.ID = k.origin.DedupID
	a.dedupID, _ = k.Marker()
	k.ID = k.origin.ContentID()
	a.content, _ = k.Marker() // zero without a content ID

	// The tag is the marker that makes the inbox ignore the dedupID marker (see [aliases]). It
	// must not expire first, or dedupID would suppress different messages with the same dedup
	// ID. Stores expire markers in byte order, so the 0xff bytes sort the tag after dedupID.
	//
	// A marker's last eight bytes select its advisory lock. Changing the last byte therefore
	// gives the tag its own lock.
	a.tag = a.dedupID
	copy(a.tag.Bytes[4:8], "\xff\xff\xff\xff")
	a.tag.Bytes[15] ^= 1
	return a
}

// appendTo appends the aliases that aren't zero.
func (a aliases) appendTo(markers []Marker) []Marker {
	for _, m := range [...]Marker{a.content, a.dedupID, a.tag} {
		if m != (Marker{}) {
			markers = append(markers, m)
		}
	}
	return markers
}

// resolve combines the claims of a message's markers into one claim for the
// message. own is the marker of the message's ID. The result is Seen if any
// relevant marker is Seen, and Fresh only if all of them are Fresh.
func (a aliases) resolve(own Marker, claimOf func(Marker) Claim) Claim {
	claims := []Claim{claimOf(own)}
	if a.content != (Marker{}) {
		claims = append(claims, claimOf(a.content))
	}
	switch claimOf(a.tag) {
	case Seen:
	case Fresh:
		claims = append(claims, claimOf(a.dedupID))
	default:
		claims = append(claims, claimOf(a.tag))
	}
	if slices.Contains(claims, Seen) {
		return Seen
	}
	if i := slices.IndexFunc(claims, func(c Claim) bool { return c != Fresh }); i >= 0 {
		return claims[i]
	}
	return Fresh
}

// aliasMap maps the marker of a message's ID to the message's aliases. It is nil if no
// message has aliases.
type aliasMap map[Marker]aliases

// expand returns markers and their aliases, sorted.
func (am aliasMap) expand(markers []Marker) []Marker {
	all := slices.Clone(markers)
	for _, m := range markers {
		all = am[m].appendTo(all)
	}
	return sortMarkers(all)
}

// aliasMapOf returns the aliases of keys. markers has each key's marker, or zero if the key is
// invalid.
func (in *Inbox[T]) aliasMapOf(keys []Key, markers []Marker) (am aliasMap) {
	for i := range keys {
		if keys[i].hasAliases() && markers[i] != (Marker{}) {
			if am == nil {
				am = aliasMap{}
			}
			am[markers[i]] = aliasesOf(keys[i], in.consumer)
		}
	}
	return am
}

// claimable returns the length of the longest prefix of keys that can be claimed together, which
// is at least one key. The prefix has at most limit markers, including aliases, because each
// marker holds a lock. If any key has aliases, the prefix ends before a key that shares a marker
// with an earlier key, because its claim depends on the earlier key's outcome.
func (in *Inbox[T]) claimable(keys []Key, markers []Marker, limit int) int {
	n := min(len(keys), limit)
	am := in.aliasMapOf(keys[:n], markers)
	if am == nil {
		return n
	}
	taken := map[Marker]bool{}
	for i, own := range markers[:n] {
		if own == (Marker{}) {
			continue
		}
		group := am[own].appendTo([]Marker{own})
		if i > 0 && (len(taken)+len(group) > limit || slices.ContainsFunc(group, func(m Marker) bool { return taken[m] })) {
			return i
		}
		for _, m := range group {
			taken[m] = true
		}
	}
	return n
}

// claim calls [Driver].Claim for markers and their aliases, and writes one claim for each message.
// If a message isn't Fresh, claim deletes the markers that it has just inserted for that message.
//
// reused lists the Fresh markers whose dedup ID an earlier message had. The aliases dedupID and tag
// belong to that message, and must not be released with this one.
func (in *Inbox[T]) claim(ctx context.Context, tx T, markers []Marker, am aliasMap, claims []Claim) (reused []Marker, err error) {
	if am == nil {
		return nil, in.driver.Claim(ctx, tx, markers, claims)
	}
	all := am.expand(markers)
	allClaims := make([]Claim, len(all))
	if err := in.driver.Claim(ctx, tx, all, allClaims); err != nil {
		return nil, err
	}
	claimOf := func(m Marker) Claim {
		i, _ := slices.BinarySearchFunc(all, m, Marker.Compare)
		return allClaims[i]
	}
	var unwanted []Marker
	for i, own := range markers {
		a, ok := am[own]
		if !ok {
			claims[i] = claimOf(own)
			continue
		}
		if claims[i] = a.resolve(own, claimOf); claims[i] != Fresh {
			unwanted = a.appendTo(append(unwanted, own))
		} else if claimOf(a.tag) == Seen {
			unwanted = append(unwanted, a.dedupID) // if inserted now, this marker would expire after the tag
			reused = append(reused, own)
		}
	}
	if unwanted = slices.DeleteFunc(unwanted, func(m Marker) bool { return claimOf(m) != Fresh }); len(unwanted) == 0 {
		return reused, nil
	}
	return reused, in.driver.Release(ctx, tx, sortMarkers(unwanted))
}

// written returns, sorted, all markers that [Inbox.claim] inserted for the
// messages in fresh, including their aliases. reused is the result of that
// call.
func (am aliasMap) written(fresh, reused []Marker) []Marker {
	all := slices.Clone(fresh)
	for _, m := range fresh {
		a := am[m]
		if slices.Contains(reused, m) {
			a = aliases{content: a.content}
		}
		all = a.appendTo(all)
	}
	return sortMarkers(all)
}

// reuseNote returns an extra marker that ClaimTx inserts if an earlier message had the same dedup
// ID as the message with the marker own. ReleaseTx finds it, and then keeps the earlier message's
// aliases. A marker is needed because the two calls share no state except the transaction.
func reuseNote(own Marker) Marker {
	own.Bytes[15] ^= 2
	return own
}
