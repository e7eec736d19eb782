package faultproxy

//vigil:pure

import "time"

// Direction is a direction in which data is sent. Directions can be combined with |.
type Direction uint8

const (
	// ToBroker is the data that clients send.
	ToBroker Direction = 1 << iota
	// FromBroker is the data that the broker sends.
	FromBroker
	// Both is both directions.
	Both = ToBroker | FromBroker
)

// String returns "to the broker", "from the broker", "both ways" or "neither way".
func (d Direction) String() string {
	switch d & Both {
	case ToBroker:
		return "to the broker"
	case FromBroker:
		return "from the broker"
	case Both:
		return "both ways"
	}
	return "neither way"
}

const (
	// queueLimit is the maximum number of bytes that a connection queues in one direction. Kernels at
	// both ends would buffer about as much.
	queueLimit = 256 << 10
	// slowLimit replaces queueLimit for data to a client that reads slowly (SlowReader). It is small,
	// so that the data is queued in the broker.
	slowLimit = 4 << 10
)

// activeFaults has the lasting faults that affect a connection. The zero value has none.
type activeFaults struct {
	frozen    bool          // Freeze: data is held back in both directions
	blackHole Direction     // the directions in which BlackHole holds data back
	delay     time.Duration // of all data, in each direction
	rate      int           // bytes per second, in each direction; 0 means no limit
	readRate  int           // bytes per second that the client reads; 0 means no limit
}

// combine returns the combined effect of c and o on the same connection.
func (c activeFaults) combine(o activeFaults) activeFaults {
	return activeFaults{
		frozen:    c.frozen || o.frozen,
		blackHole: c.blackHole | o.blackHole,
		delay:     c.delay + o.delay,
		rate:      slower(c.rate, o.rate),
		readRate:  slower(c.readRate, o.readRate),
	}
}

// slower returns the lower of two rates, where 0 means no limit.
func slower(a, b int) int {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// flow has the effect of the active faults on one direction of a connection.
type flow struct {
	held  bool          // no data is forwarded
	delay time.Duration // added to each byte
	rate  int           // bytes per second; 0 means no limit
	limit int           // maximum number of queued bytes
}

// flow returns the effect on direction d.
func (c activeFaults) flow(d Direction) flow {
	f := flow{held: c.frozen || c.blackHole&d != 0, delay: c.delay, rate: c.rate, limit: queueLimit}
	if d == FromBroker && c.readRate > 0 {
		f.rate, f.limit = slower(c.rate, c.readRate), slowLimit
	}
	return f
}
