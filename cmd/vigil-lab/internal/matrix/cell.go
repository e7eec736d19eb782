package matrix

import "vigil/internal/lab"

// Cell has the measurements of one client during one fault at one broker, in one activity and one run. Its JSON object has
// the keys of [lab.Result] and [lab.Conduct], too.
type Cell struct {
	lab.Result
	lab.Conduct
	Activity Activity `json:"activity"`
	// Run is the number of the repeat, from 1.
	Run int `json:"run"`
	// Dead is true if the connection was dead, so that it was right to close it.
	Dead bool `json:"dead"`
	// FaultMS is how long the fault lasted, and so the time over which false alarms were counted.
	FaultMS int64 `json:"fault_ms"`
	// PublishedLost counts the messages that the client accepted from its caller and that never arrived. It is
	// nil if the client did not publish, or if the number is unknown.
	PublishedLost *int `json:"published_lost"`
	// IdleBytesPerS is the traffic of the idle connection in bytes per second, with headers. It is nil where the traffic
	// was not counted.
	IdleBytesPerS *float64 `json:"idle_bytes_per_s"`
	// Broken describes the promise that Vigil's subscriber did not keep, or is "". Only the clients "vigil" and
	// "vigil-redundant" are checked.
	Broken string `json:"broken"`
}
