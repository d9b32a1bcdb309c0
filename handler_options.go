package onceline

import (
	"cmp"
	"time"

	"github.com/onceline/onceline/broker"
)

// HandlerOption is an option of [Topic.Handle] and [Topic.HandleExternal].
type HandlerOption func(*handlerSettings)

type handlerSettings struct {
	maxAttempts int
	backoff     broker.Backoff
	timeout     time.Duration
	workers     int // zero for the default, which depends on groupCommit
	groupCommit bool
}

func defaultSettings(c Config) handlerSettings {
	s := handlerSettings{maxAttempts: cmp.Or(c.MaxAttempts, 25), timeout: 30 * time.Second}
	Backoff(c.Backoff)(&s)
	return s
}

func (s handlerSettings) validate() error {
	switch {
	case s.maxAttempts < 1:
		return invalidf("MaxAttempts is %d; it must be positive", s.maxAttempts)
	case s.backoff.Min < 0 || s.backoff.Max < s.backoff.Min || s.backoff.Max > broker.MaxDelay:
		return invalidf("Backoff is from %s to %s; want 0 < Min <= Max <= one year", s.backoff.Min, s.backoff.Max)
	case s.timeout <= 0 || s.timeout > broker.MaxDelay:
		return invalidf("Timeout is %s; it must be positive, and at most a year", s.timeout)
	case s.workers < 0:
		return invalidf("Workers is %d; it must not be negative", s.workers)
	}
	return nil
}

// MaxAttempts replaces [Config].MaxAttempts for one handler. n must be positive.
func MaxAttempts(n int) HandlerOption { return func(s *handlerSettings) { s.maxAttempts = n } }

// Backoff replaces [Config].Backoff for one handler.
func Backoff(b broker.Backoff) HandlerOption {
	b.NoJitter = b.NoJitter || b == broker.Backoff{}
	b.Max = cmp.Or(b.Max, max(2*time.Hour, b.Min))
	b.Min = cmp.Or(b.Min, min(time.Second, b.Max))
	return func(s *handlerSettings) { s.backoff = b }
}

// Timeout sets the time after which the handler's context ends. Any error that the handler returns
// after that is a failed attempt. The default is 30 s.
//
// If a replica is killed during a retry, the event waits for this time and 5 s more. The timeouts
// of [Config].Store apply to a transaction too.
func Timeout(d time.Duration) HandlerOption { return func(s *handlerSettings) { s.timeout = d } }

// Workers sets how many first attempts each replica runs at once. Half as many retries, and at least
// one, run in addition. Zero means 8, or 1,000 with [GroupCommit].
//
// All handlers together keep at most half of the pool's connections in their transactions, and
// share them fairly.
func Workers(n int) HandlerOption { return func(s *handlerSettings) { s.workers = n } }

// GroupCommit lets concurrent events share a transaction, which raises the throughput of a quick
// handler. If one event fails, the handler may run again for the others; only one run commits.
// See [dedup.GroupCommit]. It is an error with [Topic.HandleExternal].
func GroupCommit() HandlerOption { return func(s *handlerSettings) { s.groupCommit = true } }
