package sqs

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/onceline/onceline/localstack/fault"
)

// apiError is an error response. It carries two names for the error (SQS-F-55).
// The body has the JSON protocol's shape name. A header has the older query
// protocol's code, which the SDKs report as the error code.
type apiError struct {
	status int    // the HTTP status
	shape  string // the body's __type, including its namespace
	code   string // the code in the header x-amzn-query-error
	msg    string
}

func (e *apiError) Error() string { return e.code + ": " + e.msg }

// sender reports whether the client caused the error. Responses carry this as
// SenderFault, or as Sender or Receiver.
func (e *apiError) sender() bool { return e.status < http.StatusInternalServerError }

const (
	modelled = "com.amazonaws.sqs#"        // prefix of the error shapes that the SQS API defines
	coral    = "com.amazon.coral.service#" // prefix of the error shapes that all AWS services share
	legacy   = "AWS.SimpleQueueService."   // prefix of most codes of the query protocol
	wrongFor = "The request include parameter that is not valid for this queue type."
)

func failure(status int, shape, code, format string, args ...any) *apiError {
	return &apiError{status, shape, code, fmt.Sprintf(format, args...)}
}

// invalid returns InvalidParameterValue, which SQS uses for most invalid
// requests (SQS-F-55).
func invalid(format string, args ...any) *apiError {
	return failure(http.StatusBadRequest, coral+"InvalidParameterValueException", "InvalidParameterValue", format, args...)
}

// invalidValue returns an InvalidParameterValue error that names the value, the
// parameter and the reason.
func invalidValue(value, parameter, reason string) *apiError {
	return invalid("Value %s for parameter %s is invalid. Reason: %s", value, parameter, reason)
}

func missing(parameter string) *apiError {
	return failure(http.StatusBadRequest, coral+"MissingRequiredParameterException", "MissingParameter", "The request must contain the parameter %s.", parameter)
}

func serialization(why string) *apiError {
	return failure(http.StatusBadRequest, coral+"SerializationException", "SerializationException", "%s", why)
}

func unknownOperation() *apiError {
	return failure(http.StatusBadRequest, coral+"UnknownOperationException", "UnknownOperationException", "The requested operation is not supported or is not recognized.")
}

func tooLarge() *apiError {
	return failure(http.StatusRequestEntityTooLarge, coral+"RequestEntityTooLargeException", "RequestEntityTooLarge", "The request could not be read whole.")
}

func noQueue() *apiError {
	return failure(http.StatusBadRequest, modelled+"QueueDoesNotExist", legacy+"NonExistentQueue", "The specified queue does not exist.")
}

func noResource(format string, args ...any) *apiError {
	return failure(http.StatusNotFound, modelled+"ResourceNotFoundException", "ResourceNotFoundException", format, args...)
}

func unknownAttribute(name string) *apiError {
	return failure(http.StatusBadRequest, modelled+"InvalidAttributeName", "InvalidAttributeName", "Unknown Attribute %s.", name)
}

func badAttribute(name, reason string) *apiError {
	if reason != "" {
		reason = " Reason: " + reason
	}
	return failure(http.StatusBadRequest, modelled+"InvalidAttributeValue", "InvalidAttributeValue", "Invalid value for the parameter %s.%s", name, reason)
}

func badHandle(handle string) *apiError {
	return failure(http.StatusNotFound, modelled+"ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid", "The input receipt handle %q is not a valid receipt handle.", handle)
}

func badContents() *apiError {
	return failure(http.StatusBadRequest, modelled+"InvalidMessageContents", "InvalidMessageContents", "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF")
}

// batchError returns an error that refuses a whole batch. The query code of
// such an error is its shape name with the legacy prefix (SQS-F-67).
func batchError(shape, format string, args ...any) *apiError {
	return failure(http.StatusBadRequest, modelled+shape, legacy+shape, format, args...)
}

// faultCodes maps each [fault.Reason] to the HTTP status to pass to [injected].
var faultCodes = fault.Codes{Throttled: http.StatusForbidden, Denied: http.StatusUnauthorized, Unavailable: http.StatusServiceUnavailable}

// injected returns the SQS error that a fault with this HTTP status injects.
func injected(status int) *apiError {
	const msg = "This error was injected by the emulator."
	switch status {
	case 0, http.StatusServiceUnavailable:
		return failure(http.StatusServiceUnavailable, coral+"ServiceUnavailableException", "ServiceUnavailable", msg)
	case http.StatusInternalServerError:
		return failure(status, coral+"InternalFailure", "InternalFailure", msg)
	case http.StatusForbidden:
		return failure(status, modelled+"RequestThrottled", "RequestThrottled", msg)
	case http.StatusTooManyRequests:
		return failure(status, coral+"ThrottlingException", "ThrottlingException", msg)
	case http.StatusUnauthorized:
		return failure(http.StatusForbidden, coral+"AccessDeniedException", "AccessDenied", msg)
	case http.StatusNotFound:
		return noQueue()
	case http.StatusBadRequest:
		return invalid(msg)
	}
	return failure(status, coral+"InternalFailure", "Injected"+strconv.Itoa(status), msg)
}
