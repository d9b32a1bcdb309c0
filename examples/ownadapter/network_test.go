package ownadapter_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onceline/onceline/adapters/nats"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/fault"
	"github.com/onceline/onceline/localstack/servers"
)

// behindProxy returns an instance for the broker at address, which is HOST:PORT.
func behindProxy(ctx context.Context, scheme, address string) (*conformance.Instance, error) {
	proxy, err := servers.Front(ctx, scheme, address, servers.FrontBytes())
	if err != nil {
		return nil, err
	}
	url := scheme + "://" + proxy.Address()
	return &conformance.Instance{
		URL:  url,
		Open: func(ctx context.Context) (broker.Conn, error) { return broker.Open(ctx, url) },
		Cut:  func() (int, error) { return proxy.Disconnect(), nil },
		Network: func(n conformance.Network) error {
			proxy.Slow(fault.Slowness{Delay: n.Delay, BytesPerSecond: n.BytesPerSecond})
			if n.Silent {
				proxy.Freeze()
			} else {
				proxy.Thaw()
			}
			return nil
		},
		Close: proxy.Close,
	}, nil
}

func writeReport(ctx context.Context, dir string, target conformance.Target, o conformance.Options) error {
	r, err := conformance.Run(ctx, target, o)
	if err != nil {
		return err
	}
	if err := report.WriteAll(dir, r); err != nil {
		return err
	}
	return report.Brief(os.Stdout, r, report.MatrixOptions{})
}

// A folder has no connection to cut, so NATS stands in for a broker with a TCP protocol. The
// proxy only forwards its bytes. The tested claim needs both silence and a cut.
func TestProxyGivesAReportWithNetworkFaults(t *testing.T) {
	server, err := localstack.StartNATS(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close(t.Context())
	target := conformance.Target{
		Name: "mine", Broker: "mine", Boundary: nats.Boundary(), Lease: 30 * time.Second, WishLease: true,
		Start: func(ctx context.Context) (*conformance.Instance, error) {
			return behindProxy(ctx, "nats", server.Address())
		},
	}

	dir := t.TempDir()
	if err := writeReport(t.Context(), dir, target, conformance.Options{Claims: []string{"publish.dedup.lost-request"}}); err != nil {
		t.Fatal(err)
	}

	file, err := os.Open(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	r, err := report.ReadJSON(file)
	if err != nil {
		t.Fatal(err)
	}
	if r.Summary.Equal != 1 || r.Summary.Exit != report.ExitEqual {
		t.Errorf("the claim was not answered as declared: %+v", r.Targets)
	}
}
