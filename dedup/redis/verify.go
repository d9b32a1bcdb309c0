package redis

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/redis/rueidis"
)

// Verify returns a [dedup.ErrVerify] error that names the servers that may evict records. A
// server passes if its maxmemory-policy is noeviction or its maxmemory is 0. New calls Verify,
// and you may repeat it, because both settings can change while a server runs.
//
// It sends INFO to each node that the client knows, replicas included. A node that doesn't respond
// is logged with slog. If no node responds, the error is [dedup.ErrLost].
func (s *Store) Verify(ctx context.Context) error {
	nodes := s.client.Nodes()
	if len(nodes) == 0 {
		return fmt.Errorf("%w: redis: the client has no server to check", dedup.ErrLost)
	}
	var errs, silent []error
	for name, node := range nodes {
		if err := s.verifyNode(ctx, name, node); errors.Is(err, dedup.ErrLost) {
			silent = append(silent, err)
		} else {
			errs = append(errs, err)
		}
	}
	if len(silent) == len(nodes) || ctx.Err() != nil {
		return errors.Join(append(errs, silent...)...)
	}
	for _, err := range silent {
		slog.Warn("could not check the eviction policy of a Redis node", "error", err)
	}
	return errors.Join(errs...)
}

func (s *Store) verifyNode(ctx context.Context, name string, node rueidis.Client) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	info, err := node.Do(ctx, node.B().Info().Section("memory").Build()).ToString()
	err = sort(err)
	switch policy := field(info, "maxmemory_policy"); {
	case errors.Is(err, broker.ErrUnauthorized):
		return fmt.Errorf("dedup/redis: verify %s: %w; grant the user +info, or set Options.NoVerify", name, err)
	case err != nil:
		return fmt.Errorf("dedup/redis: verify %s: %w", name, err)
	case policy == "noeviction", field(info, "maxmemory") == "0":
		return nil
	case policy == "":
		return fmt.Errorf("%w: redis %s: the server doesn't report its maxmemory-policy; if that is noeviction, set Options.NoVerify", dedup.ErrVerify, name)
	default:
		return fmt.Errorf("%w: redis %s: maxmemory-policy is %s: when memory is short, records are evicted and their messages' copies are applied again; set it to noeviction, use a dedicated server, or accept that with Options.NoVerify", dedup.ErrVerify, name, policy)
	}
}

// field returns a field of INFO's response.
func field(info, name string) string {
	for line := range strings.SplitSeq(info, "\n") {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
