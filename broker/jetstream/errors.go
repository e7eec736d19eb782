package jetstream

import "fmt"

// apiError is an error in an answer of the API. Code is like an HTTP status. ErrCode identifies the
// error: clients only compare this field.
type apiError struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code,omitempty"`
	Description string `json:"description,omitempty"`
}

func (e *apiError) Error() string { return e.Description }

func apiErrorf(code, errCode int, description string, args ...any) *apiError {
	if len(args) > 0 {
		description = fmt.Sprintf(description, args...)
	}
	return &apiError{code, errCode, description}
}

// Errors that several kinds of requests can return.
var (
	errBadRequest       = apiErrorf(400, 10003, "bad request")
	errNoConsumer       = apiErrorf(404, 10014, "consumer not found")
	errNoMessage        = apiErrorf(404, 10037, "no message found")
	errNoStream         = apiErrorf(404, 10059, "stream not found")
	errNoResources      = apiErrorf(503, 10023, "insufficient resources")
	errAccountLimit     = apiErrorf(400, 10002, "resource limits exceeded for account")
	errStorage          = apiErrorf(500, 10047, "insufficient storage resources available")
	errMemory           = apiErrorf(500, 10028, "insufficient memory resources available")
	errSealed           = apiErrorf(400, 10109, "invalid operation on sealed stream")
	errNameMismatch     = apiErrorf(400, 10056, "stream name in subject does not match request")
	errNotEnabled       = apiErrorf(503, 10039, "JetStream not enabled for account")
	errReplicas         = apiErrorf(500, 10074, "replicas > 1 not supported in non-clustered mode")
	errNoCluster        = apiErrorf(503, 10010, "JetStream clustering support required")
	errNegativeReplicas = apiErrorf(400, 10133, "replicas count cannot be negative")
)

func errJSON(err error) *apiError { return apiErrorf(400, 10025, "invalid JSON: %v", err) }

// errStreamConfig returns the error for an invalid or unsupported stream configuration.
func errStreamConfig(text string, args ...any) *apiError { return apiErrorf(500, 10052, text, args...) }

// errConsumerCreate returns the error for a consumer that cannot be created or updated.
func errConsumerCreate(text string, args ...any) *apiError {
	return apiErrorf(500, 10012, text, args...)
}

// errStartPolicy returns the error for a start sequence or time that does not match the deliver
// policy.
func errStartPolicy(text string, args ...any) *apiError { return apiErrorf(400, 10094, text, args...) }

// Clients repeat a request that gets errUnavailable.
var errUnavailable = apiErrorf(503, 10008, "JetStream system temporarily unavailable")

// errUnreadable has no path: only the operator needs it.
var errUnreadable = apiErrorf(503, 10077, "the stream is stopped because its data cannot be read: see the broker's log")
