package fault

import "fmt"

// Reason names an injected error independently of the broker. With the zero
// value, [Fault.Code] selects the error.
type Reason uint8

const (
	// Throttled means that the client has exceeded a rate limit.
	Throttled Reason = iota + 1
	// Denied means that the client lacks a permission.
	Denied
	// Unavailable is a temporary failure of the broker.
	Unavailable
)

// String returns the name in lower case, or "" for the zero value.
func (r Reason) String() string {
	if r > Unavailable {
		return fmt.Sprintf("reason(%d)", uint8(r))
	}
	return [...]string{"", "throttled", "denied", "unavailable"}[r]
}

// Codes holds a protocol's error code for each [Reason].
type Codes struct{ Throttled, Denied, Unavailable int }

// For returns the code for f's Reason, or f.Code if it has none.
func (c Codes) For(f Fault) int {
	return [...]int{f.Code, c.Throttled, c.Denied, c.Unavailable}[f.Reason]
}
