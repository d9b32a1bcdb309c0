package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/internal/mutants"
)

// txnStep is the point up to which a [TxnHolder] runs a transaction.
type txnStep string

const (
	TxnPublished txnStep = "published" // the outputs are published in the transaction
	TxnSettled   txnStep = "settled"   // the inputs are settled in it too
	TxnPrepared  txnStep = "prepared"  // it is also prepared
)

// TxnOrder describes a transaction for a [TxnHolder] to begin, and the step at which to stop.
type TxnOrder struct {
	ID      string   `json:"id"`
	In      string   `json:"in,omitempty"` // the subscription of its inputs; empty for none
	Inputs  int      `json:"inputs,omitempty"`
	Out     string   `json:"out"`
	Outputs []string `json:"outputs"` // the IDs of the messages to publish
	Key     string   `json:"key,omitempty"`
	Step    txnStep  `json:"step"`
}

// TxnHeld describes a transaction that a [TxnHolder] has run up to its step and keeps open.
type TxnHeld struct {
	ID     string   `json:"id"`
	Inputs []string `json:"inputs,omitempty"` // the IDs of the inputs, in the order received
	Token  []byte   `json:"token,omitempty"`  // set if the transaction is prepared
}

// TxnHolder begins transactions and keeps them open, so that a probe can kill or freeze their
// process. Each transaction has its own connection, so that it can't affect the others.
type TxnHolder struct {
	Connect func(context.Context) (broker.Conn, error)
	mu      sync.Mutex
	Open    map[string]broker.Transaction
}

// Bring begins a transaction for each order, and runs it up to the order's step. The
// transactions run concurrently, and stay open.
func (h *TxnHolder) Bring(ctx context.Context, orders []TxnOrder) ([]TxnHeld, error) {
	held, errs := make([]TxnHeld, len(orders)), make([]error, len(orders))
	var all sync.WaitGroup
	for i := range orders {
		all.Go(func() { held[i], errs[i] = h.bringOne(ctx, &orders[i]) })
	}
	all.Wait()
	return held, errors.Join(errs...)
}

func (h *TxnHolder) bringOne(ctx context.Context, o *TxnOrder) (held TxnHeld, err error) {
	held.ID = o.ID
	c, err := h.Connect(ctx)
	if err != nil {
		return held, err
	}
	in, err := o.receive(ctx, c)
	if err != nil {
		return held, err
	}
	x, err := broker.OpenTransactor(ctx, c, o.ID)
	if err != nil {
		return held, err
	}
	tx, err := x.Begin(ctx)
	if err != nil {
		return held, err
	}
	h.mu.Lock()
	h.Open[o.ID] = tx
	h.mu.Unlock()
	for _, id := range o.Outputs {
		if _, err := tx.Publish(ctx, o.Out, broker.Message{ID: id, Key: o.Key, Body: []byte("body of " + id)}); err != nil {
			return held, err
		}
	}
	for i := range in {
		held.Inputs = append(held.Inputs, in[i].ID)
	}
	if o.Step == TxnPublished {
		return held, nil
	}
	ss := make([]broker.Settlement, len(in))
	for i := range in {
		ss[i].Delivery = &in[i]
	}
	if err := tx.Settle(ctx, ss); err != nil {
		return held, err
	}
	if o.Step == TxnPrepared {
		held.Token, err = tx.Prepare(ctx)
	}
	return held, err
}

// receive receives the transaction's input messages.
func (o *TxnOrder) receive(ctx context.Context, c broker.Conn) ([]broker.Delivery, error) {
	if o.In == "" {
		return nil, nil
	}
	r, err := c.OpenReceiver(ctx, o.In)
	if err != nil {
		return nil, err
	}
	var in []broker.Delivery
	for len(in) < o.Inputs {
		ds, err := r.Receive(ctx, o.Inputs-len(in))
		if err != nil {
			return nil, err
		}
		in = append(in, ds...)
	}
	return in, nil
}

func (h *TxnHolder) Commit(ctx context.Context, id string) (broker.Outcome, error) {
	h.mu.Lock()
	tx := h.Open[id]
	h.mu.Unlock()
	if tx == nil {
		return broker.Outcome{}, fmt.Errorf("the worker has no open transaction with the ID %s", id)
	}
	o, err := tx.Commit(ctx)
	o.Err = err
	return o, nil
}

// The timeouts of the commands "bring" and "commit".
const (
	txnBringWithin  = 30 * time.Second
	txnCommitWithin = 10 * time.Second
)

// holdTransactions is the main loop of a worker that holds transactions. The command "bring" runs
// transactions up to a step, "commit" commits one, and "begin-commit" starts a commit without
// waiting for its outcome. The loop ends when stdin ends.
func (s Spec) holdTransactions(ctx context.Context, stdin io.Reader) error {
	broken, err := mutants.Lookup(s.Mutant)
	if err != nil {
		return err
	}
	h := &TxnHolder{Open: map[string]broker.Transaction{}, Connect: func(ctx context.Context) (broker.Conn, error) {
		c, err := s.connect(ctx)
		if err != nil {
			return nil, err
		}
		return mutants.Wrap(broken, c), nil
	}}
	out := json.NewEncoder(os.Stdout)
	if err := out.Encode(Event{Event: "ready"}); err != nil {
		return err
	}
	in := bufio.NewScanner(stdin)
	in.Buffer(nil, 1<<20)
	for in.Scan() {
		e, err := h.execute(ctx, in.Text())
		if err != nil {
			return err
		}
		if err := out.Encode(e); err != nil {
			return err
		}
	}
	return in.Err()
}

func (h *TxnHolder) execute(ctx context.Context, command string) (Event, error) {
	verb, rest, _ := strings.Cut(command, " ")
	switch verb {
	case "bring":
		var orders []TxnOrder
		if err := json.Unmarshal([]byte(rest), &orders); err != nil {
			return Event{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, txnBringWithin)
		defer cancel()
		held, err := h.Bring(ctx, orders)
		return Event{Event: "brought", Held: held}, err
	case "commit":
		ctx, cancel := context.WithTimeout(ctx, txnCommitWithin)
		defer cancel()
		o, err := h.Commit(ctx, rest)
		e := Event{Event: "outcome", ID: rest, State: o.State}
		if o.Err != nil {
			e.Note, e.Kind = o.Err.Error(), kindOf(o.Err)
		}
		return e, err
	case "begin-commit":
		go func() { _, _ = h.Commit(ctx, rest) }() // the worker is killed before the response arrives
		return Event{Event: "committing", ID: rest}, nil
	}
	return Event{}, fmt.Errorf("unknown command %q", command)
}
