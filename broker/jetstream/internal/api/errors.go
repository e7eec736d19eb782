package api

import "fmt"

// Error is an error in an answer of the API. Code is like an HTTP status. ErrCode identifies the
// error: clients only compare this field.
type Error struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code,omitempty"`
	Description string `json:"description,omitempty"`
}

func (e *Error) Error() string { return e.Description }

// Errorf returns an error. Without args, description is not a format.
func Errorf(code, errCode int, description string, args ...any) *Error {
	if len(args) > 0 {
		description = fmt.Sprintf(description, args...)
	}
	return &Error{code, errCode, description}
}

// Errors that several kinds of requests can return.
var (
	ErrBadRequest       = Errorf(400, 10003, "bad request")
	ErrNoConsumer       = Errorf(404, 10014, "consumer not found")
	ErrNoMessage        = Errorf(404, 10037, "no message found")
	ErrNoStream         = Errorf(404, 10059, "stream not found")
	ErrNoResources      = Errorf(503, 10023, "insufficient resources")
	ErrAccountLimit     = Errorf(400, 10002, "resource limits exceeded for account")
	ErrStorage          = Errorf(500, 10047, "insufficient storage resources available")
	ErrMemory           = Errorf(500, 10028, "insufficient memory resources available")
	ErrSealed           = Errorf(400, 10109, "invalid operation on sealed stream")
	ErrNameMismatch     = Errorf(400, 10056, "stream name in subject does not match request")
	ErrNotEnabled       = Errorf(503, 10039, "JetStream not enabled for account")
	ErrReplicas         = Errorf(500, 10074, "replicas > 1 not supported in non-clustered mode")
	ErrNoCluster        = Errorf(503, 10010, "JetStream clustering support required")
	errNegativeReplicas = Errorf(400, 10133, "replicas count cannot be negative")
)

// ErrJSON returns the error for a request that cannot be decoded.
func ErrJSON(err error) *Error { return Errorf(400, 10025, "invalid JSON: %v", err) }

// ErrStreamConfig returns the error for an invalid or unsupported stream configuration.
func ErrStreamConfig(text string, args ...any) *Error { return Errorf(500, 10052, text, args...) }

// errConsumerCreate returns the error for a consumer that cannot be created or updated.
func errConsumerCreate(text string, args ...any) *Error {
	return Errorf(500, 10012, text, args...)
}

// errStartPolicy returns the error for a start sequence or time that does not match the deliver
// policy.
func errStartPolicy(text string, args ...any) *Error { return Errorf(400, 10094, text, args...) }

// Clients repeat a request that gets ErrUnavailable.
var ErrUnavailable = Errorf(503, 10008, "JetStream system temporarily unavailable")

// ErrUnreadable has no path: only the operator needs it.
var ErrUnreadable = Errorf(503, 10077, "the stream is stopped because its data cannot be read: see the broker's log")
