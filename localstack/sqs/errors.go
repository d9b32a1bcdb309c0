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

// isSenderFault reports whether the client caused the error. Responses carry
// this as SenderFault, or as Sender or Receiver.
func (e *apiError) isSenderFault() bool { return e.status < http.StatusInternalServerError }

const (
	sqsShapePrefix     = "com.amazonaws.sqs#"        // prefix of the error shapes that the SQS API defines
	commonShapePrefix  = "com.amazon.coral.service#" // prefix of the error shapes that all AWS services share
	legacyCodePrefix   = "AWS.SimpleQueueService."   // prefix of most codes of the query protocol
	wrongQueueTypeText = "The request include parameter that is not valid for this queue type."
)

func newAPIError(status int, shape, code, format string, args ...any) *apiError {
	return &apiError{status, shape, code, fmt.Sprintf(format, args...)}
}

// invalid returns InvalidParameterValue, which SQS uses for most invalid
// requests (SQS-F-55).
func invalid(format string, args ...any) *apiError {
	return newAPIError(http.StatusBadRequest, commonShapePrefix+"InvalidParameterValueException", "InvalidParameterValue", format, args...)
}

// invalidValue returns an InvalidParameterValue error that names the value, the
// parameter and the reason.
func invalidValue(value, parameter, reason string) *apiError {
	return invalid("Value %s for parameter %s is invalid. Reason: %s", value, parameter, reason)
}

func missingParameter(parameter string) *apiError {
	return newAPIError(http.StatusBadRequest, commonShapePrefix+"MissingRequiredParameterException", "MissingParameter", "The request must contain the parameter %s.", parameter)
}

func serializationError(why string) *apiError {
	return newAPIError(http.StatusBadRequest, commonShapePrefix+"SerializationException", "SerializationException", "%s", why)
}

func unknownOperation() *apiError {
	return newAPIError(http.StatusBadRequest, commonShapePrefix+"UnknownOperationException", "UnknownOperationException", "The requested operation is not supported or is not recognized.")
}

func tooLarge() *apiError {
	return newAPIError(http.StatusRequestEntityTooLarge, commonShapePrefix+"RequestEntityTooLargeException", "RequestEntityTooLarge", "The request could not be read whole.")
}

func noQueue() *apiError {
	return newAPIError(http.StatusBadRequest, sqsShapePrefix+"QueueDoesNotExist", legacyCodePrefix+"NonExistentQueue", "The specified queue does not exist.")
}

func noResource(format string, args ...any) *apiError {
	return newAPIError(http.StatusNotFound, sqsShapePrefix+"ResourceNotFoundException", "ResourceNotFoundException", format, args...)
}

func unknownAttribute(name string) *apiError {
	return newAPIError(http.StatusBadRequest, sqsShapePrefix+"InvalidAttributeName", "InvalidAttributeName", "Unknown Attribute %s.", name)
}

func badAttribute(name, reason string) *apiError {
	if reason != "" {
		reason = " Reason: " + reason
	}
	return newAPIError(http.StatusBadRequest, sqsShapePrefix+"InvalidAttributeValue", "InvalidAttributeValue", "Invalid value for the parameter %s.%s", name, reason)
}

func badHandle(handle string) *apiError {
	return newAPIError(http.StatusNotFound, sqsShapePrefix+"ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid", "The input receipt handle %q is not a valid receipt handle.", handle)
}

func badContents() *apiError {
	return newAPIError(http.StatusBadRequest, sqsShapePrefix+"InvalidMessageContents", "InvalidMessageContents", "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF")
}

// batchError returns an error that refuses a whole batch. The query code of
// such an error is its shape name with the legacy prefix (SQS-F-67).
func batchError(shape, format string, args ...any) *apiError {
	return newAPIError(http.StatusBadRequest, sqsShapePrefix+shape, legacyCodePrefix+shape, format, args...)
}

// faultCodes maps each [fault.Reason] to the HTTP status to pass to
// [injectedError].
var faultCodes = fault.Codes{Throttled: http.StatusForbidden, Denied: http.StatusUnauthorized, Unavailable: http.StatusServiceUnavailable}

// injectedError returns the SQS error that a fault with this HTTP status injects.
func injectedError(status int) *apiError {
	const msg = "This error was injected by the emulator."
	switch status {
	case 0, http.StatusServiceUnavailable:
		return newAPIError(http.StatusServiceUnavailable, commonShapePrefix+"ServiceUnavailableException", "ServiceUnavailable", msg)
	case http.StatusInternalServerError:
		return newAPIError(status, commonShapePrefix+"InternalFailure", "InternalFailure", msg)
	case http.StatusForbidden:
		return newAPIError(status, sqsShapePrefix+"RequestThrottled", "RequestThrottled", msg)
	case http.StatusTooManyRequests:
		return newAPIError(status, commonShapePrefix+"ThrottlingException", "ThrottlingException", msg)
	case http.StatusUnauthorized:
		return newAPIError(http.StatusForbidden, commonShapePrefix+"AccessDeniedException", "AccessDenied", msg)
	case http.StatusNotFound:
		return noQueue()
	case http.StatusBadRequest:
		return invalid(msg)
	}
	return newAPIError(status, commonShapePrefix+"InternalFailure", "Injected"+strconv.Itoa(status), msg)
}
