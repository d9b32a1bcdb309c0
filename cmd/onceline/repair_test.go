package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/deadletter"
	"github.com/onceline/onceline/localstack"
)

func TestReasonAcceptsATitleOfTheConsole(t *testing.T) {
	t.Parallel()
	inMemory(t, func(s shell) {
		s.deadLetter("orders", "customer:c1234", "a")
		s.deadLetter("orders", "customer:c5678", "b")
		s.deadLetter("orders", "customer:banned", "c")
		s.wantIDs(listDead+" --reason customer:*", "a b")
		s.run(0, "", deleteDead+" --reason *", "deleted 0 of 3", "no message was selected")
	})
}

func TestPubDeliversEachCorrectionOnce(t *testing.T) {
	t.Parallel()
	inMemory(t, func(s shell) {
		s.deadLetter("orders", "bad", "a")
		saved := s.run(0, "", listDead+" --json")
		for _, step := range [][2]string{{"wrong", "Stored"}, {"right", "Stored"}, {"right", "Duplicate"}} {
			s.run(0, strings.Replace(saved, "body of a", step[0], 1), "pub --url URL --topic orders --json", step[1])
		}
		if got := s.run(0, "", readOrders+" --json", "wrong", "right"); strings.Contains(got, "dead-letter") {
			s.Errorf("a correction has dead-letter headers: %s", got)
		}
	})
}

func TestRedriveWarnsOfMessagesOlderThanTheWindow(t *testing.T) {
	t.Parallel()
	inMemory(t, func(s shell) {
		s.deadLetter("orders", "bad", "a")
		time.Sleep(2 * time.Hour)
		s.run(0, "", redriveDead+" --window 1h --dry-run", "other groups of orders skip", "1 message failed before the inbox's window")
	})
}

func TestDeprecatedRedriveOnRabbitMQ(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()) // the command records the messages that it leaves
	stack, err := localstack.Start(t.Context(), "rabbitmq")
	if err != nil {
		t.Fatal(err)
	}
	defer stack.Close(context.Background())
	s := shell{t, stack.URL("rabbitmq")}
	s.deadLetter("orders", "bad", "a")
	s.deadLetter("refunds", "bad", "q", "r")
	const redriveOrders = "redrive --url URL --dead-letter dead --topic orders --wait 1ms"
	s.run(report.ExitDifference, "", redriveOrders, "moved 1 of 3", "left r")
	s.run(report.ExitDifference, "", redriveOrders, "moved 0 of 2", "left r")
	s.run(0, "", deleteDead+" --id q")
	s.run(report.ExitDifference, "", redriveOrders, "moved 0 of 1", "left r")

	// An ordered quorum queue can't be scanned, so its messages are received.
	s.run(0, "", "sub --url URL --topic parked --group held --ordered --ensure --wait 1ms")
	s.run(0, "", "pub --url URL --topic parked --id-prefix p x y")
	s.run(0, "", "redrive --url URL --subscription parked/held --topic orders --count 2 --wait 1m", "moved 2 of 2", "without checking")
	s.wantIDs(readOrders+" --count 3 --wait 1m", "a p-1 p-2")

	// A received dead letter shows its group but not its topic. It must still go to --topic.
	s.run(0, "", "bridge --from URL --subscription dead/dead-letters --to URL --topic parked --count 1 --copies")
	s.run(0, "", "redrive --url URL --subscription parked/held --topic orders --count 1 --wait 1m", "every group of orders gets 1 message")
	s.wantIDs(readOrders+" --count 1 --wait 1m", "r")
}

func TestDeprecatedRedriveReachesARenamedGroup(t *testing.T) {
	t.Parallel()
	inMemory(t, func(s shell) {
		s.deadLetter("orders", "bad", "a")
		const renamed = "sub --url URL --topic orders --group invoicing --dead-letter dead --ensure"
		s.run(0, "", renamed)
		c, err := broker.Open(s.Context(), s.url)
		if err != nil {
			s.Fatal(err)
		}
		defer c.Close(s.Context())
		if err := c.Delete(s.Context(), broker.Entity{Topic: "orders", Group: "billing"}); err != nil {
			s.Fatal(err)
		}
		s.run(report.ExitDifference, "", redriveDead, "no longer exists", "--all-groups")
		s.run(0, "", "redrive --url URL --dead-letter dead --topic orders", "moved 1 of 1", "every group of orders")
		s.wantIDs(renamed, "a")
	})
}

func TestDeprecatedRedriveFailsWhileAnotherScanRuns(t *testing.T) {
	t.Parallel()
	stack, err := localstack.Start(t.Context(), "rabbitmq")
	if err != nil {
		t.Fatal(err)
	}
	defer stack.Close(context.Background())
	s := shell{t, stack.URL("rabbitmq")}
	s.deadLetter("orders", "bad", "a")
	c, err := broker.Open(t.Context(), s.url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	ran := false
	err = deadletter.List(t.Context(), c, broker.Entity{DeadLetter: "dead"}.DeadLetters(), deadletter.Filter{}, func(broker.DeadLetteredMessage) bool {
		ran = true
		s.run(3, "", "redrive --url URL --dead-letter dead --topic orders --wait 1ms", "another scan is in progress")
		return true
	})
	if err != nil || !ran {
		t.Errorf("the redrive ran: %t; listing error: %v", ran, err)
	}
}

func TestDeprecatedRedriveRecognizesASharedQueueByItsNativeName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ broker, query, name string }{
		{"sqs", "&fifo=true", "dead.fifo"},
		{"sqs", "&fanout=sns", "dead_dead-letters"},
		{"servicebus", "", "Dead/Subscriptions/dead-letters"},
		{"pubsub", "", "own-subscription"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			stack, err := localstack.Start(t.Context(), c.broker)
			if err != nil {
				t.Fatal(err)
			}
			defer stack.Close(context.Background())
			s := shell{t, stack.URL(c.broker) + c.query}
			if c.broker == "pubsub" {
				s.run(0, "", "sub --url URL --topic dead --ensure --wait 1ms --subscription "+c.name)
			}
			s.run(0, "", "sub --url URL --topic orders --group billing --dead-letter dead --ensure --wait 1ms")
			s.deadLetter("refunds", "bad", "r")
			s.run(report.ExitDifference, "", "redrive --url URL --topic orders --wait 1ms --subscription "+c.name, "moved 0 of 1", "left r")
		})
	}
}
