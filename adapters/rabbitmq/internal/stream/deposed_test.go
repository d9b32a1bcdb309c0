package stream

import (
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

func (b *behind) dials() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.conns)
}

// After a partition, a deposed leader still stores and returns offsets, while its node reports the
// statistics of another replica (RMS-F-823).
func TestStreamAckIsNotConfirmedAfterTheLogShrinks(t *testing.T) {
	withReplicas(t, func(t *testing.T, b *behind, ds []broker.Delivery) {
		dials := b.dials()
		b.set(chunks(10, 9))
		outcome := make(chan broker.Outcome, 1)
		go func() { outcome <- ackWithin(t, &ds[0], time.Minute) }()
		time.Sleep(time.Second)

		var looks atomic.Int32
		b.set(func(key uint16, frame []byte) {
			switch {
			case len(b.conns) > dials: // the new leader never had the offset
				chunks(20, 20)(key, frame)
				if key == cmdQueryOffset {
					frame[13] = byte(codeNoOffset)
				}
			case key == cmdStreamStats && looks.Add(1) == 1:
				chunks(9, 9)(key, frame)
			default: // the new leader's log has grown
				chunks(20, 20)(key, frame)
			}
		})
		if o := <-outcome; o.State != broker.LeaseLost {
			t.Errorf("the outcome is %+v, want LeaseLost", o)
		}
	})
}

// The broker deactivates a receiver whose node was cut off, and may reactivate it on a deposed leader
// (RMS-F-823).
func TestStreamReceiverReconnectsWhenDeactivated(t *testing.T) {
	withReplicas(t, func(t *testing.T, b *behind, _ []broker.Delivery) {
		var deactivatedAt atomic.Int64 // the number of connections at that time
		b.set(func(key uint16, frame []byte) {
			if key == cmdConsumerUpdate && deactivatedAt.CompareAndSwap(0, int64(len(b.conns))) {
				frame[len(frame)-1] = 0
			}
		})
		at.Receive(t, at.OpenReceiver(t, b.conn, "s/new"), 3)
		if n := int(deactivatedAt.Load()); n == 0 || b.dials() != n+1 {
			t.Errorf("%d connections at the deactivation, and %d at the delivery; want one more", n, b.dials())
		}
	})
}

// A receiver can't always recognise a deposed leader (RMS-F-823), so it reports the loss afterwards.
func TestStreamWarnsIfTheStoredOffsetMovesBack(t *testing.T) {
	for name, movesBack := range map[string]bool{"kept": false, "moved back": true} {
		t.Run(name, func(t *testing.T) {
			withReplicas(t, func(t *testing.T, b *behind, _ []broker.Delivery) {
				r := at.OpenReceiver(t, b.conn, "s/new")
				var warnings atomic.Int32
				defer broker.WatchErrors(r, func(err error) {
					if strings.Contains(err.Error(), "moved back") {
						warnings.Add(1)
					}
				})()
				ds := at.Receive(t, r, 3)
				ackAll(t, r, ds[:2])

				want := int32(0)
				if movesBack {
					want = 1
					b.set(func(key uint16, frame []byte) {
						if key == cmdQueryOffset {
							binary.BigEndian.PutUint64(frame[len(frame)-8:], ds[0].Position.Offset)
						}
					})
				}
				b.cut()
				synctest.Wait()
				at.Receive(t, r, 1)
				synctest.Wait()
				if warnings.Load() != want {
					t.Errorf("%d warnings, want %d", warnings.Load(), want)
				}
			})
		})
	}
}
