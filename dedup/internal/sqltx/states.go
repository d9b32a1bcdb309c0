package sqltx

// The values of the column state in onceline_outbox, for SQL texts. They are literals and not
// parameters, so that the planner can use the partial indexes.
const (
	Waiting = "0"
	Held    = "1"
	Parked  = "2"
)

// The values of the column state in onceline_call, for SQL texts; see dedup.CallState.
const (
	callStarted    = "1"
	callDone       = "2"
	callUnresolved = "3"
	callFree       = "4"

	// These lists match the partial indexes onceline_call_open and onceline_call_ended.
	openCallStates  = "(" + callStarted + ", " + callUnresolved + ")"
	EndedCallStates = "(" + callDone + ", " + callFree + ")"
)
