package subprocess

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// childStopTimeout is the timeout for a child's clean stop. A NATS server takes about 10 ms for each
// consumer, and an ordered group has one consumer per partition.
const childStopTimeout = 3 * time.Minute

// Broker is what a child process runs.
type Broker interface {
	Start(ctx context.Context, dir string) error
	Stop(ctx context.Context) error
	Ports() []int
}

// CheckParent returns an error if this process is itself a child, which means that the
// program didn't call Run.
func CheckParent() error {
	if name := os.Getenv(envName); name != "" {
		return fmt.Errorf("localstack: this process is itself a child emulator (%s): main or TestMain must begin with localstack.RunIfChild", name)
	}
	return nil
}

// Run is the entry point of a child process. If a [Backend] with that name
// started this process, Run runs the broker until standard input ends or
// SIGTERM arrives, and then exits. Otherwise it returns at once. newBroker gets
// the Backend's Config and the ports of the previous child.
func Run[C any](name string, newBroker func(config C, ports []int) Broker) {
	if os.Getenv(envName) != name {
		return
	}
	if err := runChild(os.Stdin, os.Stdout, newBroker); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func runChild[C any](in io.Reader, out io.Writer, newBroker func(C, []int) Broker) error {
	// A terminal interrupt also reaches the parent, which then stops this process.
	signal.Ignore(os.Interrupt)
	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM)

	r := bufio.NewReader(in)
	line, err := r.ReadBytes('\n')
	if err != nil {
		return fmt.Errorf("localstack: child: reading its configuration: %w", err)
	}
	var spec childSpec[C]
	if err := json.Unmarshal(line, &spec); err != nil {
		return fmt.Errorf("localstack: child: reading its configuration: %w", err)
	}
	b := newBroker(spec.Config, spec.Ports)
	ctx := context.Background()
	if err := b.Start(ctx, spec.Dir); err != nil {
		return err
	}
	ports, err := json.Marshal(b.Ports())
	if err == nil {
		_, err = fmt.Fprintf(out, "%s%s\n", childReady, ports)
	}
	if err == nil {
		ended := make(chan struct{})
		go func() { defer close(ended); _, _ = io.Copy(io.Discard, r) }()
		select {
		case <-ended:
		case <-term:
		}
	}
	ctx, cancel := context.WithTimeout(ctx, childStopTimeout)
	defer cancel()
	return errors.Join(err, b.Stop(ctx))
}
