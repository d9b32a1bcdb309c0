// Package demo has the HTTP code that the example services share. It uses nothing of Onceline.
package demo

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// Serve handles HTTP requests until ctx ends, and then gives those in progress 20 s to finish.
func Serve(ctx context.Context, listener net.Listener, h http.Handler) error {
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	slog.Info("listening", "address", listener.Addr())
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return server.Shutdown(ctx)
}
