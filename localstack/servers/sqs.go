package servers

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/onceline/onceline/internal/harness/emulator"
	"github.com/onceline/onceline/internal/harness/launch"
	"github.com/onceline/onceline/internal/harness/proxy"
	sqsproxy "github.com/onceline/onceline/internal/harness/proxy/sqs"
)

//go:embed embed/elasticmq-pom.xml
var elasticMQPOM []byte

//go:embed embed/moto-requirements.txt
var motoRequirements []byte

// The releases that embed/elasticmq-pom.xml and embed/moto-requirements.txt install.
const (
	elasticMQRelease = "1.7.1"
	motoRelease      = "5.2.5"
)

// StartElasticMQ runs ElasticMQ, a third-party SQS server, in a child process, and
// returns when it accepts clients. It needs Java 11 and, on first use, Maven to download
// it from Maven Central. If either is missing, the error wraps [ErrNotInstalled].
//
// Queues and messages survive Restart and Kill, but the messages can reappear shortly after
// the call has returned. The server accepts any credentials. Faults work as in package localstack/sqs.
func StartElasticMQ(ctx context.Context, options ...ServerOption) (*Server, error) {
	c := newServerConfig(options)
	java, version, err := findJava(ctx, 11, "ElasticMQ")
	if err != nil {
		return nil, err
	}
	classPath, err := c.classPath(ctx, "ElasticMQ "+elasticMQRelease, elasticMQPOM)
	if err != nil {
		return nil, err
	}
	e := &emulator.Core{Broker: emulator.SQSName, Components: map[string]string{"elasticmq": elasticMQRelease, "java": version}}
	b := &launch.Server{
		Name: "ElasticMQ " + elasticMQRelease, Config: c.Config, Ready: hasRestoredQueues,
		Command: func(dir string, port int) (launch.Command, error) {
			file := filepath.Join(dir, "elasticmq.conf")
			if err := os.WriteFile(file, elasticMQConfig(dir, e.Proxies[0].Addr(), port), 0o600); err != nil {
				return launch.Command{}, fmt.Errorf("localstack: elasticmq: %w", err)
			}
			return launch.Command{Name: "elasticmq", Path: java, Dir: dir, Log: filepath.Join(dir, "server.log"), Args: []string{
				"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dconfig.file=" + file, "-cp", classPath, "org.elasticmq.server.Main"}}, nil
		},
	}
	classes := &classArchive{name: "elasticmq-" + elasticMQRelease, who: b.Name, java: java, version: version, classPath: classPath, train: b.Train}
	b.JVMArgs = func(ctx context.Context) []string { return c.classArchiveArgs(ctx, classes) }
	return openSQSServer(ctx, e, b)
}

// elasticMQSentinel is a queue that ElasticMQ creates at each start, while it restores the stored queues.
const elasticMQSentinel = "onceline-starting"

// hasRestoredQueues reports whether ElasticMQ has restored its queues, and then deletes the sentinel. Before
// that, the server already responds, and reports that a queue doesn't exist. A send waits for the
// server's storage, which first restores all queues.
func hasRestoredQueues(ctx context.Context, port int) bool {
	request := map[string]string{"QueueUrl": "http://" + proxy.Loopback(port) + "/queue/" + elasticMQSentinel, "MessageBody": "ready"}
	return callSQS(ctx, port, "SendMessage", request) && callSQS(ctx, port, "DeleteQueue", request)
}

// elasticMQConfig returns a configuration that puts the proxy's address into queue URLs.
func elasticMQConfig(dir, front string, port int) []byte {
	host, frontPort, _ := strings.Cut(front, ":")
	return fmt.Appendf(nil, `include classpath("application.conf")
node-address { protocol = http, host = %q, port = %s, context-path = "" }
rest-sqs { enabled = true, bind-hostname = "127.0.0.1", bind-port = %d, sqs-limits = strict }
rest-stats { enabled = false }
queues { %s {} }
queues-storage { enabled = true, path = %q }
messages-storage { enabled = true, driver-class-name = "org.h2.Driver", uri = %q }
`, host, frontPort, port, elasticMQSentinel, filepath.Join(dir, "queues.conf"), "jdbc:h2:"+filepath.Join(dir, "messages")+";WRITE_DELAY=0")
}

// StartMoto runs moto, a third-party SQS emulator, in a child process, and returns when
// it accepts clients. It needs Python 3 with venv. On first use, pip installs moto into a
// virtual environment in the cache directory (140 MB). If Python, venv or pip is missing,
// the error wraps [ErrNotInstalled].
//
// Restart and Kill lose all data. Faults work as in package localstack/sqs.
func StartMoto(ctx context.Context, options ...ServerOption) (*Server, error) {
	c := newServerConfig(options)
	python, err := c.pythonEnvironment(ctx, "moto "+motoRelease, motoRequirements)
	if err != nil {
		return nil, err
	}
	return openSQSServer(ctx, &emulator.Core{Broker: emulator.SQSName, Components: map[string]string{"moto": motoRelease}}, &launch.Server{
		Name: "moto " + motoRelease, Config: c.Config, Ready: listsQueues,
		Command: func(dir string, port int) (launch.Command, error) {
			return launch.Command{Name: "moto", Path: python, Dir: dir, Log: filepath.Join(dir, "server.log"),
				Args: []string{"-m", "moto.server", "-H", "127.0.0.1", "-p", fmt.Sprint(port)}}, nil
		},
	})
}

func listsQueues(ctx context.Context, port int) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return callSQS(ctx, port, "ListQueues", map[string]string{})
}

// callSQS sends a request to the server's own port, and reports whether it has succeeded.
func callSQS(ctx context.Context, port int, action string, request map[string]string) bool {
	body, _ := json.Marshal(request) // strings can always be encoded
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+proxy.Loopback(port)+"/", bytes.NewReader(body))
	if err != nil {
		return false
	}
	req.Close = true
	req.Header.Set("X-Amz-Target", "AmazonSQS."+action)
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=local/20260101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=none")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// openSQSServer starts an SQS server behind the SQS fault proxy.
func openSQSServer(ctx context.Context, e *emulator.Core, b *launch.Server) (*Server, error) {
	b.Front = func(address string) (launch.Front, error) {
		return sqsproxy.New(address, &e.Faults, &e.Tracer), nil
	}
	e.CheckAPI = sqsproxy.CheckAPI
	return openSingle(ctx, e, b)
}

//go:embed embed/localstack-requirements.txt
var localStackRequirements []byte

// localStackRelease is the release that embed/localstack-requirements.txt
// installs.
const localStackRelease = "4.13.1"

// StartLocalStack runs LocalStack, a third-party AWS emulator, in a child process, and
// returns when it accepts clients. It loads only the SQS provider and doesn't use Docker.
// It needs Python 3.10 or later with venv. On first use, pip installs it into a virtual
// environment in the cache directory (200 MB). If Python, venv or pip is missing, the
// error wraps [ErrNotInstalled].
//
// This edition needs no token. It sends no telemetry and downloads nothing at run time.
// Restart and Kill lose all data. Faults work as in package localstack/sqs.
func StartLocalStack(ctx context.Context, options ...ServerOption) (*Server, error) {
	c := newServerConfig(options)
	python, err := c.pythonEnvironment(ctx, "LocalStack "+localStackRelease, localStackRequirements)
	if err != nil {
		return nil, err
	}
	return openSQSServer(ctx, &emulator.Core{Broker: emulator.SQSName, Components: map[string]string{"localstack": localStackRelease}}, &launch.Server{
		Name: "LocalStack " + localStackRelease, Config: c.Config, Ready: listsQueues,
		// A clean stop can wait forever for requests whose clients have gone, and there is no
		// data to save.
		Halt: func(p *launch.Process) { _ = p.Kill() },
		Command: func(dir string, port int) (launch.Command, error) {
			return launch.Command{Name: "localstack", Path: python, Dir: dir, Log: filepath.Join(dir, "server.log"),
				Args: []string{"-m", "localstack.runtime.main"}, Env: localStackEnv(dir, port)}, nil
		},
	})
}

// localStackEnv returns LocalStack's settings, which it reads only from the environment.
func localStackEnv(dir string, port int) []string {
	return []string{
		"SERVICES=sqs", "EAGER_SERVICE_LOADING=1", "STRICT_SERVICE_LOADING=1",
		"GATEWAY_LISTEN=" + proxy.Loopback(port),
		"GATEWAY_SERVER=hypercorn",         // the default gateway server listens on all addresses
		"SQS_ENDPOINT_STRATEGY=dynamic",    // queue URLs use the address that the client dialled: the proxy's
		"SQS_DISABLE_CLOUDWATCH_METRICS=1", // CloudWatch isn't loaded
		"DISABLE_EVENTS=1", "SKIP_SSL_CERT_DOWNLOAD=1", "DNS_ADDRESS=0",
		"DEBUG=0", "LS_LOG=info", "PERSISTENCE=0",
		"FILESYSTEM_ROOT=" + filepath.Join(dir, "files"), "XDG_CACHE_HOME=" + filepath.Join(dir, "cache"),
	}
}
