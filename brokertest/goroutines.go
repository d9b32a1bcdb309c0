package brokertest

import (
	"regexp"
	"runtime"
	"strings"
	"time"
)

// onHandlerGoroutine reports whether the caller runs on a goroutine that a delivery started.
func onHandlerGoroutine() bool {
	callers := make([]uintptr, 512)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, more := frames.Next()
		if found := strings.HasSuffix(frame.Function, "brokertest.(*delivery).callHandler"); found || !more {
			return found
		}
	}
}

// bubbleGoroutine matches a goroutine's header line in a stack dump. It captures the goroutine's
// state and the number of its synctest bubble.
var bubbleGoroutine = regexp.MustCompile(`(?m)^goroutine \d+ [^\[\n]*\[([^,\]]+).*synctest bubble (\d+)`)

// blocksOnMutex waits until done is closed or all other goroutines of the synctest bubble are
// blocked. It reports whether one of those goroutines is waiting for a mutex. It reads their
// states from a stack dump, because synctest.Wait doesn't return while a goroutine waits for a
// mutex. poll must tick in real time.
func blocksOnMutex(done <-chan struct{}, poll <-chan time.Time) bool {
	dump := make([]byte, 64<<10)
	for {
		select {
		case <-done:
			return false
		case <-poll:
		}
		n := runtime.Stack(dump, true)
		for ; n == len(dump); n = runtime.Stack(dump, true) {
			dump = make([]byte, 2*len(dump))
		}
		goroutines := bubbleGoroutine.FindAllStringSubmatch(string(dump[:n]), -1)
		if len(goroutines) == 0 {
			return false
		}
		active, mutex := false, false
		for _, g := range goroutines[1:] { // the caller is listed first
			switch state := g[1]; {
			case g[2] != goroutines[0][2], strings.HasSuffix(state, "(durable)"):
			case strings.HasPrefix(state, "sync.Mutex"), strings.HasPrefix(state, "sync.RWMutex"):
				mutex = true
			default:
				active = true
			}
		}
		if !active {
			return mutex
		}
	}
}
