package randomfaults

//vigil:pure

import "time"

// history has the facts of a run that are the same for all clients. All times count from the start of the run.
type history struct {
	schedule
	applied []appliedFault
	sent    []message // each publisher's are in order
}

type appliedFault struct {
	plannedFault
	server    int
	start     time.Duration
	protected []clientKind // the clients that reported protection at start
}

type message struct {
	payload  string
	server   int // of its publisher
	at       time.Duration
	isUnsure bool // its server was about to end, or had no routes yet
}

// observation has the facts about one subscriber.
type observation struct {
	kind             clientKind
	lasting          reception
	short            []reception
	windows          []window
	publishersAtRisk []time.Duration // the times of the events with this flag

	// After the faults.
	problem     string // why the client has not recovered, or ""
	connections int    // at all servers together
}

// reception has the facts about one subscription.
type reception struct {
	payloads    []string
	maxMessages int  // 0 for no limit
	isStuck     bool // Drain or Unsubscribe has not ended it
}

// window is a deaf window.
type window struct{ from, to time.Duration }

// publication has the facts about one publisher. Its messages are the numbers from 0.
type publication struct {
	kind       clientKind
	sent       []attempt   // by number
	arrivals   [][]arrival // by server: what a subscriber on that server's host has received, in order
	resumes    []resume    // in order
	problem    string      // why the publisher has not recovered, or ""
	unobserved []excuse    // read by a new server before it had a route or the test's subscription
}

// excuse explains up to count lost messages that were published before a time.
type excuse struct {
	at    time.Duration
	count int
}

// attempt is a call of Publish.
type attempt struct {
	at        time.Duration // before the call
	hasFailed bool
}

type arrival struct {
	number int
	at     time.Duration
}

// resume is an EventResumed.
type resume struct {
	at          time.Duration
	from, to    int // servers
	unconfirmed int // messages
}
