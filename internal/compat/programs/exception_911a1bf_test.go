package programs

import (
	"testing"

	"github.com/onceline/onceline/broker"
)

// On 911a1bf, a forwarded copy inherits the original's time to live, so the archive loses it.
func TestExceptionInheritedTimeToLive(t *testing.T) {
	w := start(t, "rabbitmq")
	e, send := w.foreignProducer()
	archive := w.ensure(broker.Entity{Topic: "archive"})
	send("apples")
	d := w.next(w.receiver(e))
	w.publish(archive, broker.Message{ID: "archived", Body: d.Body, Headers: d.Headers})
	if got := w.firstBodyAfterTTL(archive); got != "apples" {
		t.Errorf("the archive begins with %q", got)
	}
}
