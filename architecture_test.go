// Package onceline_test checks the import rules of docs/design/architecture.md, and that the
// documentation matches the code.
package onceline_test

import (
	"bytes"
	"encoding/json"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/onceline/onceline"

// listed is one package in the output of "go list".
type listed struct {
	ImportPath string
	Standard   bool
	Imports    []string
	Deps       []string
}

func list(t *testing.T, args ...string) []listed {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-json=ImportPath,Standard,Imports,Deps"}, args...)...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("go list: %v: %s", err, stderr.String())
	}
	var ps []listed
	for dec := json.NewDecoder(&out); ; {
		var p listed
		if err := dec.Decode(&p); err == io.EOF {
			return ps
		} else if err != nil {
			t.Fatal(err)
		}
		ps = append(ps, p)
	}
}

// rules says what packages may import besides the standard library and their own
// subpackages. The first rule that matches a package applies. "x/..." is x and all packages
// below it, and "external" is any other module. The compiler keeps an adapter out of
// another adapter's internal packages.
var rules = []struct{ packages, imports string }{
	{".", "broker/... dedup internal/service/... internal/pgxhook internal/sleep internal/sqlstore internal/urltext"},
	{"oncelinepgx", ". broker dedup/postgres internal/pgxhook internal/sqlstore external"},
	{"broker/boundary", ""},
	{"broker", "internal/handover internal/receiveloop internal/urltext"},
	{"broker/otel", "broker internal/receiveloop external"},
	{"broker/...", "broker broker/boundary internal/entities internal/handover internal/origin internal/receiveloop internal/redrive internal/sleep internal/throttle internal/transfer"},
	{"brokertest/...", "broker broker/boundary internal/bubbletest"},

	{"adapters/internal/...", "broker/... adapters/internal/... internal/entities internal/grace internal/redrive internal/sleep"},
	{"adapters/rabbitmq/internal/rabbittest", "broker adapters/internal/... adapters/rabbitmq/internal/config localstack/... internal/bubbletest external"},
	{"adapters/...", "broker/... adapters/internal/... adapters/kafka/internal/... adapters/rabbitmq/internal/... localstack/servicebus/sqlfilter internal/entities internal/filters/... internal/faultcount internal/origin internal/grace internal/receiveloop internal/redrive internal/sleep internal/throttle internal/transfer internal/urltext internal/wiretap external"},

	{"conformance/history", "internal/input"},
	{"conformance/report", "broker/boundary conformance/history"},
	{"conformance/target", "broker broker/boundary conformance/report internal/wiretap"},
	{"conformance/internal/mutants", "broker/... internal/sleep"},
	{"conformance/internal/worker", "broker/... conformance/target conformance/internal/mutants internal/process internal/sleep"},
	{"conformance/internal/bench", belowBench + " internal/process"},
	{"conformance/internal/probes/inspect", belowBench + " conformance/internal/bench deadletter"},
	{"conformance/internal/...", belowBench + " conformance/internal/bench"},
	{"conformance/library", "adapters/... broker conformance/history conformance/internal/bench conformance/report conformance/target internal/sleep localstack localstack/memnet"},
	{"conformance", "broker broker/boundary internal/sleep"},

	{"localstack/clock localstack/entity localstack/memnet localstack/compose", ""},
	{"localstack/fault", "localstack/clock internal/chaoshook internal/faultcount"},
	{"internal/proxy/...", "localstack/fault localstack/memnet internal/proxy/... localstack/rabbitmq/amqp localstack/servicebus/amqp external"},
	{"internal/emulator", "internal/proxy localstack/clock localstack/entity localstack/fault"},
	{"internal/launch internal/dbserver", "internal/emulator internal/launch internal/proxy"},
	{"localstack/configfile localstack/control", "localstack/... internal/input external"},
	{"localstack", "internal/emulator internal/proxy external"},
	{"localstack/...", "localstack/internal/... localstack/fault localstack/clock localstack/entity localstack/memnet localstack/rabbitmq/amqp localstack/servicebus/amqp internal/chaoshook internal/dbserver internal/emulator internal/launch internal/filters/... internal/proxy/... external"},

	{"internal/testing/servertest", "internal/dbserver internal/launch internal/testing/testnet"},
	{"internal/testing/natstest", "localstack"},
	{"dedup/mysql dedup/postgres dedup/sqlite dedup/redis dedup/otel", "broker dedup dedup/internal/... internal/claimfirst internal/mysqlconn internal/pgxhook internal/sqlstore internal/dburl/... internal/urltext external"},
	{"dedup/audit", "internal/input"},
	{"dedup/internal/storetest", "broker dedup dedup/internal/relayhub internal/origin internal/process"},
	{"dedup/...", "broker dedup internal/claimfirst dedup/internal/interrupt dedup/internal/relayhub internal/idshape internal/origin internal/receiveloop internal/sleep internal/dburl"},
	{"bridge pipeline", "broker broker/boundary dedup internal/handover internal/origin internal/receiveloop internal/redrive internal/sleep"},
	{"pipeline/otel", "pipeline external"},
	{"deadletter", "bridge broker internal/grace internal/redrive"},

	{"internal/service/runner", "broker broker/otel dedup dedup/otel internal/entities internal/receiveloop internal/service/... internal/sleep external internal/service/sqltable"},
	{"internal/service/plan", "broker internal/service/engine internal/service/failed internal/service/find internal/service/roster internal/service/router"},
	{"internal/service/router", "broker internal/service/engine internal/service/format internal/service/warning"},
	{"internal/service/format", "broker broker/cloudevents internal/service/roster internal/service/warning"},
	{"internal/service/downtime", "dedup internal/service/failed internal/service/sqltable"},
	{"internal/service/link", "broker broker/otel"},
	{"internal/service/console", "broker deadletter dedup internal/service/roster internal/service/failed internal/service/find internal/urltext internal/service/sqltable"},
	{"internal/service/find", "internal/service/failed internal/service/kept internal/service/roster internal/sleep internal/service/sqltable internal/service/warning internal/urltext"},
	{"internal/dburl", "internal/urltext"},
	{"internal/dburl/pgurl", "external"},
	{"internal/input", "external"},
	{"internal/origin", "broker internal/idshape"},
	{"internal/sqlstore", "broker dedup"},
	{"internal/mysqlconn", "external"},
	{"internal/pgxhook", "internal/sqlstore"},
	{"internal/service/engine", "broker broker/driver dedup internal/service/failed internal/origin internal/receiveloop internal/sleep internal/service/warning internal/service/sqltable"},
	{"internal/service/roster", "broker dedup internal/sleep internal/sqlstore internal/service/sqltable internal/service/warning external"},
	{"internal/service/failed internal/service/kept", "broker dedup internal/sleep internal/sqlstore internal/service/sqltable internal/service/warning"},
	{"internal/service/reconcile", "broker broker/cloudevents dedup internal/service/downtime internal/service/failed internal/service/kept internal/service/roster internal/service/sqltable"},
	{"internal/service/sqltable", "broker dedup internal/sleep internal/sqlstore"},
	{"internal/entities internal/redrive internal/transfer internal/wiretap", "broker"},
	{"internal/grace internal/throttle", "internal/sleep"},
	{"internal/chaos", "adapters/... broker/boundary internal/chaoshook internal/sleep localstack localstack/fault"},
	{"internal/testing/simulation", "broker broker/boundary dedup dedup/sqlite localstack/fault localstack/memnet internal/sleep . external"},
	{"internal/... docs", ""},
	{"cmd/... examples/...", "... external"},
}

const belowBench = "broker/... conformance/report conformance/history conformance/target conformance/internal/mutants conformance/internal/worker internal/sleep"

func matches(patterns, name string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		prefix, below := strings.CutSuffix(pattern, "...")
		return name == pattern || below && strings.HasPrefix(name+"/", prefix)
	})
}

func TestImports(t *testing.T) {
	standard := map[string]bool{"C": true}
	for _, p := range list(t, "std") {
		standard[p.ImportPath] = true
	}
	for _, p := range list(t, "./...") {
		name, below := strings.CutPrefix(p.ImportPath, module+"/")
		if !below {
			name = "."
		}
		i := slices.IndexFunc(rules, func(r struct{ packages, imports string }) bool { return matches(r.packages, name) })
		if i < 0 {
			t.Errorf("%s has no import rule", name)
			continue
		}
		for _, imported := range p.Imports {
			short, ours := strings.CutPrefix(imported, module+"/")
			if imported == module {
				short = "."
			} else if !ours {
				short = "external"
			}
			if !standard[imported] && !matches(name+"/... "+rules[i].imports, short) {
				t.Errorf("%s may not import %s", name, imported)
			}
		}
	}
}

// A program that imports one adapter links no other broker's SDK.
func TestOneAdapterOneSDK(t *testing.T) {
	sdks := map[string]string{
		"sqs":        "github.com/aws/",
		"pubsub":     "cloud.google.com/go/pubsub",
		"servicebus": "github.com/Azure/",
		"rabbitmq":   "github.com/rabbitmq/",
		"nats":       "github.com/nats-io/",
		"kafka":      "github.com/twmb/franz-go",
	}
	adapters := 0
	for _, p := range list(t, "./adapters/...") {
		if strings.Contains(p.ImportPath, "/internal/") {
			continue // checked as part of the adapter that imports it
		}
		adapters++
		own := filepath.Base(p.ImportPath)
		for broker, sdk := range sdks {
			links := slices.ContainsFunc(p.Deps, func(d string) bool { return strings.HasPrefix(d, sdk) })
			if links != (broker == own) {
				t.Errorf("%s links %s: %v", p.ImportPath, sdk, links)
			}
		}
		if slices.ContainsFunc(p.Deps, func(d string) bool {
			if d == module+"/localstack/servicebus/sqlfilter" { // an expression evaluator, whose import path is released
				return false
			}
			return strings.HasPrefix(d, "github.com/nats-io/nats-server") || strings.Contains(d, "kfake") || strings.Contains(d, "pstest") || strings.HasPrefix(d, module+"/localstack")
		}) {
			t.Errorf("%s links an emulator", p.ImportPath)
		}
		if slices.Contains(p.Deps, module+"/internal/proxy") {
			t.Errorf("%s links a fault proxy", p.ImportPath)
		}
	}
	if adapters < 7 {
		t.Fatalf("found %d adapters", adapters)
	}
}

func TestRootPackageLinksNoAdapterAndNoDatabaseDriver(t *testing.T) {
	for _, d := range list(t, ".")[0].Deps {
		for _, banned := range []string{module + "/adapters", module + "/localstack", "github.com/jackc/", "github.com/go-sql-driver/", "modernc.org/"} {
			if strings.HasPrefix(d, banned) {
				t.Errorf("package onceline links %s", d)
			}
		}
	}
}

// "go mod tidy" also downloads the imports of each dependency's tests. So neither the
// quickstart nor those tests may need another broker's SDK, or OpenTelemetry.
func TestQuickstartNeedsOnlyNATS(t *testing.T) {
	checkDownloads(t, "./examples/quickstart", "go.opentelemetry.io/")
}

func TestRootPackageNeedsNoBrokerSDK(t *testing.T) { checkDownloads(t, ".", "github.com/nats-io/") }

func checkDownloads(t *testing.T, pkg, alsoUnwanted string) {
	args := []string{"-test", pkg}
	for _, d := range list(t, pkg)[0].Deps {
		if strings.HasPrefix(d, module) {
			args = append(args, d)
		}
	}
	for _, p := range list(t, args...) {
		for _, d := range p.Deps {
			for _, heavy := range []string{"github.com/twmb/", "github.com/aws/", "github.com/Azure/", "github.com/rabbitmq/", "google.golang.org/", alsoUnwanted} {
				if strings.HasPrefix(d, heavy) {
					t.Fatalf("%s needs %s", p.ImportPath, d)
				}
			}
		}
	}
}
