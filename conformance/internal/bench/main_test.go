package bench

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/onceline/onceline/conformance/internal/worker"
)

func TestMain(m *testing.M) {
	worker.RunIfWorker(failingStore)
	goleak.VerifyTestMain(m)
}
