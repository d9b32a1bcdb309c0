package relayhub

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onceline/onceline/internal/testing/bubbletest"
)

// leasedOutbox adds rows under a policy. Each row takes idsPerRow transaction IDs.
type leasedOutbox struct {
	policy    LeasePolicy
	seq       int64
	idsPerRow int64
	took      time.Duration // the duration of each row's transaction, or 0 if other processes add the rows
	oldest    int64         // the ID at which a long transaction has begun, or 0
	err       error
}

// add adds rows at a rate, and returns how many the policy has allowed to be leased.
func (o *leasedOutbox) add(rows, perSecond int) (leased int) {
	for range rows {
		ok, mustRead := o.policy.Allows()
		if mustRead {
			o.policy.ReadHorizon(context.Background(), o.read)
		}
		if ok {
			leased++
		}
		if o.took > 0 {
			o.policy.observeTransaction(o.took)
		}
		o.seq++
		o.policy.Observe(o.seq)
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	return leased
}

func (o *leasedOutbox) read(context.Context) (Horizon, error) {
	h := Horizon{Oldest: (o.seq - 10) * o.idsPerRow, Next: o.seq * o.idsPerRow}
	if o.oldest != 0 {
		h.Oldest = o.oldest
	}
	return h, o.err
}

func wantLeased(t *testing.T, when string, got, least, most int) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %d rows were leased, want %d to %d", when, got, least, most)
	}
}

func TestCommitsLeaseOnlyUnderALightLoad(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := leasedOutbox{seq: 5000, idsPerRow: 3}
		wantLeased(t, "at first", o.add(2000, 90), 1999, 1999)
		wantLeased(t, "at a rate that saturates a slow database", o.add(2000, 170), 1, 200)
		time.Sleep(2 * time.Second)
		wantLeased(t, "under a heavy load", o.add(5000, 1000), 1, 100)
		time.Sleep(300 * time.Millisecond)
		wantLeased(t, "between two checks of a busy outbox", o.add(1, 10), 0, 0)
		time.Sleep(100 * time.Millisecond)
		wantLeased(t, "half a second later", o.add(100, 20), 99, 100)

		o.seq = 1
		wantLeased(t, "after a restart of the sequence", o.add(5000, 1000), 1, 100)
	})
}

func TestCommitsLeaseUntilTransactionsOverlap(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name        string
		perSecond   int
		took        time.Duration
		least, most int
	}{
		{"short transactions", 200, 8 * ms, 1999, 1999},
		{"one writer on a fast database", 2000, ms / 2, 1999, 1999},
		{"two writers without a pause, after about two seconds", 400, 5 * ms, 1, 900},
		{"eight writers on a busy database", 200, 40 * ms, 1, 100},
		{"long transactions at a low rate", 90, 200 * ms, 1999, 1999},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			o := leasedOutbox{seq: 5000, idsPerRow: 3, took: c.took}
			wantLeased(t, c.name, o.add(2000, c.perSecond), c.least, c.most)
		})
	}
}

func TestLeasesResumeUnderSteadyTrafficAfterABurst(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := leasedOutbox{seq: 5000, idsPerRow: 3, took: 12 * time.Millisecond}
		wantLeased(t, "in the burst", o.add(2000, 700), 1, 100)
		o.took = 5 * time.Millisecond
		wantLeased(t, "in the next two seconds", o.add(400, 200), 320, 400)
	})
}

func TestLongTransactionSuspendsLeases(t *testing.T) {
	for _, idsPerRow := range []int64{3, 1000} {
		bubbletest.Run(t, func(t *testing.T) {
			o := leasedOutbox{seq: 5000, idsPerRow: idsPerRow}
			wantLeased(t, "at first", o.add(1000, 100), 890, 1000)

			o.oldest = o.seq * idsPerRow
			wantLeased(t, "beside the transaction", o.add(5000, 100), 0, maxHorizonRows)
			o.oldest = 0
			wantLeased(t, "after its end", o.add(1000, 100), 890, 1000)

			o.oldest = o.seq * idsPerRow
			o.add(5000, 1000)
			time.Sleep(time.Second)
			wantLeased(t, "after a heavy load beside a transaction", o.add(100, 100), 0, 0)

			o.oldest = 0
			o.err = errors.New("permission denied")
			wantLeased(t, "without a horizon", o.add(500, 100), 0, 0)
		})
	}
}
