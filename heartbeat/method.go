package heartbeat

//vigil:pure

import "time"

// Method decides when a silent peer is dead. A [Config] uses fixed times, and an [Objective] times
// that it chooses from measurements. Method is the type of Config.Heartbeat of a subscriber or
// publisher, and creates one Detector for each connection.
//
// A Method may be used by several goroutines at the same time. Do not change it after passing it
// on.
type Method interface {
	// Validate returns nil, or a *ConfigError with the wrong field and its possible values.
	Validate() error

	// Detector returns a Detector for one connection. The last byte from its peer arrived at now.
	// It panics if Validate returns an error.
	Detector(now time.Time) Detector

	// Bound returns the time from the last byte of a dead peer until it is detected, for a new
	// connection. A Method that measures may change it later: see [Detector.Promise].
	Bound() time.Duration
}

// Detector watches one connection. It does nothing by itself: the package comment has the loop that
// calls it, and five rules for that loop. It is not safe for concurrent use.
type Detector interface {
	// Heard records that bytes from the peer arrived at now.
	Heard(now time.Time)

	// Answered records that the answer to the probe sent at sent arrived at now. Call it instead of
	// Heard if you can match answers and probes: a Detector that measures the network needs the
	// round trips.
	Answered(sent, now time.Time)

	// Hint records that the peer may be dead, for example because the network reported it as
	// unreachable. The next probe is then due at once, and Next returns now. The peer is not
	// declared dead any sooner.
	Hint(now time.Time)

	// Resumed records that this program did not run until now, and that the clock did not show it,
	// for example while the machine was suspended. Unanswered probes no longer count, and a new one
	// is due at once.
	Resumed(now time.Time)

	// Step returns the Action for now: nothing, send a probe, or close the connection to a dead
	// peer. Call it at the time that Next returns, and no more than half an Interval later.
	Step(now time.Time) Action

	// Next returns when Step must be called.
	Next() time.Time

	// State returns whether the peer is alive, suspect or dead, as of the last call.
	State() State

	// Evidence returns how long the peer has been silent at now, and how many probes are
	// unanswered.
	Evidence(now time.Time) Evidence

	// Promise returns how soon a dead peer is detected with the current state of the network.
	Promise() Promise
}

// Learner is a Detector that measures the network, like that of an [Objective]. It can pass its
// measurements on to the next connection.
type Learner interface {
	Detector

	// Successor returns a Detector for another connection to the same peer, whose last byte arrived
	// at now. Do not use the Learner after that. Successor may be called after Step has returned
	// Dead.
	Successor(now time.Time) Detector
}

// Promise has the detection time and the expected rate of false alarms for the current state of the
// network.
type Promise struct {
	// Bound is the longest time from the last byte of a dead peer until it is detected.
	Bound time.Duration

	// Recurrence is the expected mean time between two false alarms, computed from measurements. It
	// is 0 for a Config, which measures nothing, and until there are enough measurements.
	Recurrence time.Duration

	// Broken is set when the network is too bad for the requested values. Bound and Recurrence then
	// have the best possible values.
	Broken bool
}
