package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/target"
	"github.com/onceline/onceline/internal/sleep"
)

// RetryFor is how long a consumer retries a message for which a store returns ErrAgain. A
// longer wait wouldn't help, because the stores' reservations expire much sooner.
const RetryFor = 5 * time.Second

// knownStores are the stores that were passed to RunIfWorker.
var knownStores []target.Store

// StoreSpec identifies a store for a worker to open.
type StoreSpec struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Address string `json:"address"`
}

// guards holds the dedup stores that a worker has opened. They process one message at a time,
// and each store runs in its own goroutine.
type guards struct {
	specs  []StoreSpec
	open   []target.Guard
	resume chan struct{} // closed to resume the stores that are paused at a step
	ended  []chan error
}

func openGuards(ctx context.Context, specs []StoreSpec) (*guards, error) {
	g := &guards{specs: specs}
	for _, s := range specs {
		found := false
		for _, known := range knownStores {
			if known.Kind != s.Kind || known.Name != s.Name {
				continue
			}
			guard, err := known.Open(ctx, s.Address)
			if err != nil {
				return nil, fmt.Errorf("open %s on %s: %w", s.Kind, s.Name, err)
			}
			g.open, found = append(g.open, guard), true
		}
		if !found {
			return nil, fmt.Errorf("this program did not pass the store %s on %s to RunIfWorker", s.Kind, s.Name)
		}
	}
	return g, nil
}

// execute executes a command from the probe that concerns the stores: "deliver", "reach" or
// "finish".
func (g *guards) execute(ctx context.Context, command string, d *broker.Delivery) (Event, error) {
	verb, rest, _ := strings.Cut(command, " ")
	switch verb {
	case "deliver":
		*d = broker.Delivery{}
		var m Delivery
		if err := json.Unmarshal([]byte(rest), &m); err != nil {
			return Event{}, err
		}
		d.ID, d.Copy, d.Position = m.ID, m.Copy, m.Position
		return Event{Event: "delivery", ID: d.ID}, nil
	case "reach":
		return Event{Event: "reached", ID: d.ID}, g.runToStep(ctx, d, target.Step(rest))
	case "finish":
		return Event{Event: "finished", ID: d.ID, Said: g.finish()}, nil
	}
	return Event{}, fmt.Errorf("unknown command %q", command)
}

// Delivery is the argument of the command "deliver". With it, the probe passes a message to a
// worker that has no receiver of its own.
type Delivery struct {
	ID       string          `json:"id"`
	Copy     string          `json:"copy,omitempty"`
	Position broker.Position `json:"position"`
}

// runToStep starts to apply the effect of d through each store, and returns when all of them
// are paused at the step.
func (g *guards) runToStep(ctx context.Context, d *broker.Delivery, at target.Step) error {
	resume := make(chan struct{})
	g.resume, g.ended = resume, nil
	m, position := d.Message, d.Position
	for i, guard := range g.open {
		arrived, ended := make(chan struct{}), make(chan error, 1)
		arrive := sync.OnceFunc(func() { close(arrived) })
		g.ended = append(g.ended, ended)
		go func() {
			ended <- applyUntilStep(ctx, arrived, func() error {
				return guard.Apply(ctx, m, position, func(s target.Step) {
					if s == at {
						arrive()
						<-resume
					}
				})
			})
		}()
		select {
		case <-arrived:
		case err := <-ended:
			return fmt.Errorf("%s on %s: Apply returned before it reached the step %q: %w", g.specs[i].Kind, g.specs[i].Name, at, errOrAckable(err))
		case <-time.After(20 * time.Second):
			return fmt.Errorf("%s on %s: Apply did not reach the step %q within 20 s: %w", g.specs[i].Kind, g.specs[i].Name, at, context.DeadlineExceeded)
		}
	}
	return nil
}

// applyUntilStep calls apply, and returns its error. If apply returns ErrAgain before arrived is
// closed, it is retried for up to RetryFor. A database may be slow to notice that the consumer
// that had reserved the message has died.
func applyUntilStep(ctx context.Context, arrived <-chan struct{}, apply func() error) error {
	for deadline := time.Now().Add(RetryFor); ; {
		err := apply()
		select {
		case <-arrived:
			return err
		default:
		}
		if !errors.Is(err, target.ErrAgain) || time.Now().After(deadline) || !sleep.For(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

func errOrAckable(err error) error {
	if err == nil {
		err = errors.New("the store reports that the message may be acked")
	}
	return err
}

// finish resumes the paused stores, and returns each one's result as text.
func (g *guards) finish() []string {
	close(g.resume)
	said := make([]string, len(g.ended))
	for i, ended := range g.ended {
		said[i] = Verdict(<-ended)
	}
	return said
}

// Verdict describes the result of Guard.Apply for the history.
func Verdict(err error) string {
	if err == nil {
		return "may be acked"
	}
	return err.Error()
}
