package servicebus

import (
	"log"
	"os"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/onceline/onceline/internal/testing/sidebyside"
)

// TestMain fails the run if a goroutine has leaked. The exception is a send that the SDK
// itself leaks when a test breaks its connection (SB-F-66), and the goroutines that wait for
// that send.
func TestMain(m *testing.M) {
	sidebyside.Tests(4)
	if code := m.Run(); code != 0 {
		os.Exit(code)
	}
	const send = "github.com/Azure/go-amqp.(*Sender).send"
	err := goleak.Find()
	if err != nil && strings.Contains(err.Error(), send) {
		err = goleak.Find(goleak.IgnoreAnyFunction(send),
			goleak.IgnoreAnyFunction("github.com/onceline/onceline/broker/driver.(*Tasks).Wait"),
			goleak.IgnoreAnyFunction("github.com/onceline/onceline/adapters/servicebus.(*link).awaitCalls"))
	}
	if err != nil {
		log.Fatal(err)
	}
}
