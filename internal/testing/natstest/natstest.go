// Package natstest starts the embedded NATS server for one test. It is separate from package
// servertest, so that tests of a database don't link that server.
package natstest

import (
	"context"
	"testing"

	"github.com/onceline/onceline/localstack"
)

// Start starts a NATS, which needs nothing installed.
func Start(t testing.TB) *localstack.NATS {
	t.Helper()
	e, err := localstack.StartNATS(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return e
}
