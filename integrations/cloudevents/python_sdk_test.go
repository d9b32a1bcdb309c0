package cloudevents

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/onceline/onceline/localstack"
)

func TestPythonSDKExchangesEventsWithAService(t *testing.T) {
	install := exec.CommandContext(t.Context(), "../../.ci/stock-clients", "python")
	install.Stderr = os.Stderr
	python, err := install.Output()
	must(t, err)

	onEachBroker(t, func(t *testing.T, s service) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		peer := exec.CommandContext(ctx, strings.TrimSpace(string(python)), "testdata/peer.py", s.emulator.Name(), s.emulator.Address())
		// No other variable may lead a client away from the emulator.
		peer.Env = []string{
			"PYTHONDONTWRITEBYTECODE=1",
			"PUBSUB_EMULATOR_HOST=" + s.emulator.Address(), "PUBSUB_PROJECT_ID=" + localstack.Project, "GCE_METADATA_HOST=127.0.0.1:9",
			"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		}
		if output, err := peer.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
	})
}
