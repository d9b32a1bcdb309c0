package servers

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
)

// pgBouncerConfig is the template for pgbouncer.ini. The pool has only two
// server connections, so that even a few clients must share them.
const pgBouncerConfig = `[databases]
postgres = host=%s port=%s user=onceline
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 2
`

// StartPgBouncer runs the installed PgBouncer in transaction mode in front of a server from
// [StartPostgres], and returns when it accepts clients. If none is installed, the error wraps
// [ErrNotInstalled]. All clients share two server connections.
func StartPgBouncer(ctx context.Context, postgres *Database, options ...ServerOption) (*Database, error) {
	path, version, err := findServer(ctx, "PgBouncer", "pgbouncer", "pgbouncer", "/usr/sbin/pgbouncer")
	if err != nil {
		return nil, err
	}
	server, err := url.Parse(postgres.URL())
	if err != nil {
		return nil, fmt.Errorf("localstack: pgbouncer: %w", err)
	}
	b := &singleServer{
		name: "PgBouncer " + version, config: newServerConfig(options),
		halt:  (*serverProcess).interrupt, // newer versions wait for their clients after SIGTERM
		ready: postgresReady,
		command: func(dir string, port int) (serverCommand, error) {
			as, err := unprivilegedUser(dir, "postgres")
			if err != nil {
				return serverCommand{}, err
			}
			config := filepath.Join(dir, "pgbouncer.ini")
			if err := os.WriteFile(config, fmt.Appendf(nil, pgBouncerConfig, server.Hostname(), server.Port(), port), 0o644); err != nil {
				return serverCommand{}, fmt.Errorf("localstack: pgbouncer: %w", err)
			}
			return serverCommand{name: "pgbouncer", path: path, args: []string{config}, dir: dir, as: as, log: filepath.Join(dir, "server.log")}, nil
		},
	}
	return openDatabase(ctx, "pgbouncer", version, b, func(addr string) string {
		return "postgres://onceline@" + addr + "/postgres?sslmode=disable"
	})
}
