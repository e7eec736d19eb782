package output

// Exit statuses of a check, from the Monitoring Plugins guidelines.
const (
	StatusOK = iota
	StatusWarning
	StatusCritical
	StatusUnknown
)

// StatusNames has the name of each status.
var StatusNames = [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}
