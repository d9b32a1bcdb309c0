package control

import (
	"cmp"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// Limits of a broker's request log.
const (
	maxRequests = 1000
	maxLine     = 1024 // bytes
)

type request struct {
	Seq  int       `json:"seq"`
	Time time.Time `json:"time"`
	Line string    `json:"line"`
}

// requestLog is a ring of a broker's latest requests, numbered from 1.
type requestLog struct {
	mu      sync.Mutex
	ring    [maxRequests]request
	last    int
	cleared int // the value of last at the latest reset; requests up to it are hidden
}

func (l *requestLog) add(line string) {
	if len(line) > maxLine {
		line = line[:maxLine] + "…"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	l.ring[l.last%maxRequests] = request{l.last, time.Now().UTC(), line}
}

func (l *requestLog) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleared = l.last
}

func (l *requestLog) after(seq int) []request {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := []request{}
	for n := max(seq, l.cleared, l.last-maxRequests); n < l.last; n++ {
		list = append(list, l.ring[(n+1)%maxRequests])
	}
	return list
}

func (b *instance) recentRequests(r *http.Request) (any, error) {
	after, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("after"), "0"))
	if err != nil {
		return nil, newError(http.StatusBadRequest, "after must be the seq of a request")
	}
	return map[string]any{"requests": b.requests.after(after)}, nil
}
