package wire

//vigil:pure

// Values of err_code in the answers of JetStream. They are not in package jsapi, because that needs a newer Go than the guard.
const (
	codeIncomplete      = 10004 // not all servers of a cluster have answered
	codeNotAvailable    = 10008 // a cluster has no leader
	codeStoreFailed     = 10077 // the description has the reason, for example a limit of the stream
	codeStreamOffline   = 10118 // the server with the stream is down
	codeConsumerOffline = 10119
	codeBeingStored     = 10158 // a message with the same ID is being stored
	codeNotReady        = 10163 // the last sequence of a subject is not known yet
)

// IsTemporaryAPIError reports whether the cause of an error of JetStream will probably end by itself within seconds. The
// status 503 does not show that: a full stream and a full disk have it, too.
func IsTemporaryAPIError(status, code int, description string) bool {
	switch code {
	case codeIncomplete, codeNotAvailable, codeStreamOffline, codeConsumerOffline, codeNotReady, codeBeingStored:
		return true
	case codeStoreFailed:
		return description == "store is closed" // the server shuts down
	case 0: // errors of a cluster's replication have no number
		return status == StatusNoResponders
	}
	return false
}
