package main

import "slices"

// column identifies a broker in the table of expectations.
type column int

const (
	onEmulator          column = iota // with its defaults, which follow RabbitMQ 4.3
	onEmulatorTransient               // the same, with transient queues permitted
	onReal                            // RabbitMQ 3.10.8
	numColumns
)

func (c column) String() string {
	return [numColumns]string{"the emulator", "the emulator with transient queues permitted", "the real server"}[c]
}

// outcome is a test's result, as go test names it.
type outcome string

const (
	pass  outcome = "pass"
	fail  outcome = "fail"
	skip  outcome = "skip"
	flaky outcome = "flaky" // not run, because its result is random
)

// expectation describes a test that doesn't pass on every broker.
type expectation struct {
	test string
	want [numColumns]outcome
	says string // text that a failed or skipped test must print, which confirms the reason
	why  string
}

// table lists the expected differences. docs/evidence/clients.md shows it.
var table = []expectation{
	{
		"ExampleConnection_reconnect", [numColumns]outcome{fail, pass, pass}, "Exception (541)",
		"it declares a queue that is neither durable nor exclusive, which 4.3 refuses by default and 3.10 permits (RMQ-F-25)",
	},
	{
		"TestConnection_Close_WhenMemoryAlarmIsActive", [numColumns]outcome{skip, skip, skip}, "for rabbitmqctl not found",
		"it raises a memory alarm by rabbitmqctl on the broker's machine; the emulator has no such alarms",
	},
	{
		"TestConnectionRecoverySkipAndContinueNoInfiniteLoop", [numColumns]outcome{flaky, flaky, pass}, "",
		"a race in the client, seen before a broker that answers at once",
	},
	{
		"TestChannelRecoveryRestoresQosInEveryTopologyRecoveryMode", [numColumns]outcome{flaky, flaky, flaky}, "",
		"a race in the client, if a broker refuses a call at once; it also works only in the default virtual host",
	},
}

// lookup returns a test's expectation, and whether the table lists the test.
func lookup(test string) (expectation, bool) {
	i := slices.IndexFunc(table, func(e expectation) bool { return e.test == test })
	if i < 0 {
		return expectation{test: test, want: [numColumns]outcome{pass, pass, pass}}, false
	}
	return table[i], true
}
