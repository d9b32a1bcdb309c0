package config

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/onceline/onceline/broker"
)

// Login is a user with a password or token.
type Login struct{ User, Password string }

// refreshInterval is how often an open connection checks for a new password.
const refreshInterval = time.Minute

// Credentials sets the function that Settings.Login calls.
func Credentials(get func(context.Context) (user, password string, err error)) Option {
	return option(func(s *Settings) { s.credentials = get }, get != nil, "the credentials function is nil")
}

// passwordFile returns a credentials function that reads the password from a file.
func passwordFile(user, path string) func(context.Context) (string, string, error) {
	return func(context.Context) (string, string, error) {
		b, err := os.ReadFile(path)
		return user, strings.TrimRight(string(b), "\r\n"), err
	}
}

// CheckCredentials refuses a credentials function that can't be used with the other settings.
func (s *Settings) CheckCredentials() error {
	switch {
	case s.Rotates() && s.External:
		return broker.Errorf(broker.ErrInvalid, nil, "rabbitmq: auth=external can't be combined with a password file or a credentials function")
	case s.Rotates() && s.exposed && s.TLS == nil:
		return broker.Errorf(broker.ErrInvalid, nil, "rabbitmq: %s", plaintextRefusal)
	}
	return nil
}

const plaintextRefusal = "credentials would travel in plaintext; use rabbitmq+tls or amqps, or insecure-credentials=true if the network is trusted"

// Rotates reports whether the credentials can change.
func (s *Settings) Rotates() bool { return s.credentials != nil }

// Login returns the current credentials.
func (s *Settings) Login(ctx context.Context) (Login, error) {
	if !s.Rotates() {
		return s.Static, nil
	}
	user, password, err := s.credentials(ctx)
	if err != nil {
		return Login{}, broker.Errorf(broker.ErrUnavailable, err, "rabbitmq: get the credentials")
	}
	return Login{user, password}, nil
}

// Refused returns the error for a reconnect whose login was refused. If the
// credentials rotate, the error is temporary, because the broker may already
// require a new password that the client doesn't have yet.
func (s *Settings) Refused(err error) error {
	if !s.Rotates() {
		return err
	}
	return broker.Errorf(broker.ErrUnavailable, nil, "waiting for new credentials: %s", err.Error())
}

// Refresh checks the credentials every refreshInterval until ctx ends, and
// calls update whenever the user's password has changed. A change of user takes
// effect only at the next connect.
func (s *Settings) Refresh(ctx context.Context, current Login, update func(password string) error) {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		bounded, cancel := context.WithTimeout(ctx, RetryTimeout)
		next, err := s.Login(bounded)
		cancel()
		if err == nil && next.User == current.User && next != current {
			if err = update(next.Password); err == nil {
				current = next
			}
		}
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("rabbitmq: can't refresh the credentials", "error", err)
		}
	}
}
