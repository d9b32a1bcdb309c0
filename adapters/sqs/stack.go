package sqs

// growStack enlarges the calling goroutine's stack to 32 KiB, which an SDK call needs. Call it
// just before a request that usually runs on a new goroutine.
//
// Otherwise the runtime doubles the stack several times inside the SDK's middleware, and each
// time adjusts every frame of a deep call chain. That costs a busy consumer a tenth of its CPU.
//
//go:noinline
func growStack() {
	var frame [20 << 10]byte
	keepFrame(frame[:])
}

// keepFrame prevents the compiler from removing the array of growStack.
//
//go:noinline
func keepFrame([]byte) {}
