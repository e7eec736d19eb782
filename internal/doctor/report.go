package doctor

//vigil:pure

import (
	"fmt"
	"time"
)

// Level is the severity of a finding. Its numbers are the exit statuses of Nagios plugins.
type Level int

// Severities, from the lowest.
const (
	Note     Level = iota // useful information
	Warning               // a problem now or soon
	Critical              // a reason why a subscriber receives nothing
	Unknown               // not enough data for a result
)

// rank orders the levels for a report. A known problem is more important than an open question.
func (l Level) rank() int { return [...]int{Note: 0, Unknown: 1, Warning: 2, Critical: 3}[l] }

// worstFirst compares levels for sorting.
func worstFirst(a, b Level) int { return b.rank() - a.rank() }

// worse returns the more important level.
func worse(a, b Level) Level {
	if b.rank() > a.rank() {
		return b
	}
	return a
}

var levelNames = [...]string{"ok", "warning", "critical", "unknown"} // by Level

// MarshalText implements encoding.TextMarshaler: ok, warning, critical or unknown.
func (l Level) MarshalText() ([]byte, error) { return []byte(levelNames[l]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(text []byte) error {
	for i, name := range levelNames {
		if name == string(text) {
			*l = Level(i)
			return nil
		}
	}
	return fmt.Errorf("doctor: no such level: %q", text)
}

// Report is the result of [Diagnose], or of [Survey.Report].
type Report struct {
	Time    time.Time `json:"time"`
	Subject string    `json:"subject"`
	Status  Level     `json:"status"`  // the level of the first finding
	Summary string    `json:"summary"` // the worst finding in one line
	// Findings are sorted, the worst first.
	Findings []Finding `json:"findings"`
	// Subscribers are all clients with a matching subscription, those with a problem first.
	Subscribers []Subscriber `json:"subscribers"`
	// Unseen lists what the doctor could not see, and the flags that would show it.
	Unseen []string `json:"unseen,omitempty"`
}

// Finding is one result of the diagnosis.
type Finding struct {
	Level  Level       `json:"level"`
	Kind   string      `json:"kind"` // one of the constants below, such as "deaf"
	Text   string      `json:"text"`
	Remedy string      `json:"remedy,omitempty"`
	Client *Subscriber `json:"client,omitempty"` // the client that the finding is about

	isPaused bool // the finding is about a paused consumer
}

// Kinds of findings.
const (
	kindNobody    = "nobody"    // no subscription matches
	kindUnknown   = "unknown"   // a subscriber may be in a place that the doctor could not see
	kindMapping   = "mapping"   // a mapping or an import changes the subject or the account of the messages
	kindDeaf      = "deaf"      // a subscriber's host does not answer
	kindStuck     = "stuck"     // a subscriber reads nothing
	kindSlow      = "slow"      // a subscriber reads slower than messages arrive
	kindGone      = "gone"      // a subscriber disconnected and has not reconnected
	kindBack      = "back"      // a subscriber was disconnected and has reconnected
	kindForbidden = "forbidden" // a permission is missing
	kindNear      = "near"      // a subscription nearly matches
	kindAccount   = "account"   // a subscription in another account
	kindStream    = "stream"    // a stream that stores the messages
	kindStorage   = "storage"   // the broker cannot store messages; only on its own page
	kindConsumer  = "consumer"  // a stream's consumer that does not deliver
	kindLogin     = "login"     // a login failed
	kindIdle      = "idle"      // clients without any subscription
	kindServer    = "server"    // a server that does not answer, or is missing from the cluster
	kindRoute     = "route"     // messages from another server may not reach a subscriber or stream
	kindRestart   = "restart"   // a server has started in the last minutes
	kindQueue     = "queue"     // advice for a queue group in a cluster
	kindProbe     = "probe"     // the result of --probe
)

// Subscriber is a client with a matching subscription.
type Subscriber struct {
	Name        string    `json:"name,omitempty"` // the name that the client sent
	User        string    `json:"user,omitempty"`
	Account     string    `json:"account"`
	AccountName string    `json:"account_name,omitempty"` // from the account's JWT
	Address     string    `json:"address"`
	Server      string    `json:"server"`
	CID         uint64    `json:"cid"` // the server's ID of the connection
	Subject     string    `json:"subject"`
	Queue       string    `json:"queue,omitempty"` // queue group
	Since       time.Time `json:"since"`           // when the client connected
	// Active is when the server last received data from the client. With nats-server, it is also
	// when the server last sent data.
	Active   time.Time  `json:"last_activity"`
	Ended    *time.Time `json:"ended,omitempty"` // when the connection was closed, nil while it is open
	Pending  int64      `json:"pending_bytes"`   // queued for the client
	Messages int64      `json:"messages"`        // number of messages sent to the subscription
	State    string     `json:"state"`           // one of the states below
	// SecondServer is the server of the client's other connection, if it has this subscription at two servers.
	SecondServer string `json:"second_server,omitempty"`

	now time.Time // the time of the snapshot, on the server's clock
}

// States of a subscriber.
const (
	alive        = "alive" // it answers PINGs, or sends messages
	quiet        = "quiet" // there is no sign of a problem, and none that it still reads
	slow         = "slow"  // it reads, but much is queued for it
	stuck        = "stuck" // it reads nothing although data is queued
	deaf         = "deaf"  // it does not answer; people read "stale"
	disconnected = "gone"  // its connection was closed
)

// wordFor returns the word that people read for a state. It differs from the value in JSON only for deaf.
func wordFor(state string) string {
	if state == deaf {
		return "stale"
	}
	return state
}

// states are the states of a connected client, the worst first.
var states = []string{deaf, stuck, slow, quiet, alive}
