package app

import "vigil/internal/lab/fault"

// Result has the measurements of one activity of one contender.
type Result struct {
	Fault          string     `json:"fault"`
	Mode           fault.Mode `json:"mode"`
	LeaderSurvives bool       `json:"leader_survives"`
	Activity       string     `json:"activity"`
	Contender      string     `json:"contender"`
	Counts
	// Guard is nil for a contender without the guard.
	Guard *GuardCounts `json:"guard"`
}

// GuardCounts are from the guard's connection.Stats. They are sums for all activities, which share the connection.
type GuardCounts struct {
	Repeats   int64 `json:"repeats"`
	Saved     int64 `json:"saved"`
	TakenBack int64 `json:"taken_back"`
}
