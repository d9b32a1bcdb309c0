package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kfake"
)

// heldRequests tracks the requests whose control functions sleep. If kfake is closed meanwhile, its
// goroutines block on a mutex for ever, which also stops a test's virtual clock.
type heldRequests struct {
	mu       sync.Mutex
	isClosed bool
	sleeping sync.WaitGroup
}

// hold runs f while the cluster handles other requests. Only a control function may call it. After
// close it returns without running f.
func (h *heldRequests) hold(cluster *kfake.Cluster, f func()) {
	h.mu.Lock()
	if h.isClosed {
		h.mu.Unlock()
		return
	}
	h.sleeping.Add(1)
	h.mu.Unlock()

	defer h.sleeping.Done()
	cluster.SleepControl(f)
}

// close waits until no request is held. It must be called before the cluster is closed.
func (h *heldRequests) close() {
	h.mu.Lock()
	h.isClosed = true
	h.mu.Unlock()
	h.sleeping.Wait()
}
