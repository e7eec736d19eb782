package failover

//vigil:pure

import "time"

// DialResult is the evidence that new connections give about the host of a silent server. It replaces TCP_INFO: the kernel
// of a paused server still accepts connections, and a host that is dead or cut off accepts none.
type DialResult uint32

// The results.
const (
	NoResult    DialResult = iota // there is no such evidence
	Accepted                      // the server may be paused
	NotAccepted                   // the host is gone, or its accept queue is full
)

const (
	// firstDialAfter is the time that the search has to reach the silent server.
	firstDialAfter = time.Second
	// dialInterval is how long an accepted connection counts. Each one stays in the paused server's accept queue, so the
	// interval is longer than that of the search.
	dialInterval = 10 * time.Second
	// DialTimeout gives TCP the time to repeat a lost SYN twice.
	DialTimeout = 3500 * time.Millisecond
)

// AcceptWait returns how long a host has to accept a connection while its replacement waits. rtt is the round trip without
// load. The TCP handshake needs only one, but the INFO of another server needs two anyway.
func AcceptWait(rtt time.Duration) time.Duration { return 50*time.Millisecond + 2*rtt }

// Dials derives the DialResult for one silence.
//
// NotAccepted is final. A host that returns was not only paused, and the old socket may still have data for it.
type Dials struct {
	Since time.Time // earlier connections do not count

	result     DialResult
	acceptedAt time.Time
	dialedAt   time.Time // of the last Begin
	deadline   time.Time // of the dial in progress, or zero
}

// Result returns the result of the last Update.
func (d *Dials) Result() DialResult { return d.result }

// IsDialing reports whether the dial of Begin has no result yet.
func (d *Dials) IsDialing() bool { return !d.deadline.IsZero() }

// Begin records a dial that must connect within timeout.
func (d *Dials) Begin(now time.Time, timeout time.Duration) {
	d.dialedAt = now
	d.deadline = now.Add(timeout)
}

// Update records when the host has last accepted a connection, from any dial.
func (d *Dials) Update(now, acceptedAt time.Time) {
	isCurrent := !acceptedAt.Before(d.Since) && !acceptedAt.Before(d.dialedAt) // a coarse clock makes the times equal
	switch {
	case isCurrent && d.result != NotAccepted:
		d.result = Accepted
		d.acceptedAt = acceptedAt
		d.deadline = time.Time{}
	case d.IsDialing() && !now.Before(d.deadline):
		d.result = NotAccepted
		d.deadline = time.Time{}
	}
}

// IsDue reports whether the caller must dial, because no other dial has given recent evidence.
func (d *Dials) IsDue(now time.Time) bool {
	switch {
	case d.IsDialing(), d.result == NotAccepted:
		return false
	case d.result == Accepted:
		return now.Sub(d.acceptedAt) >= dialInterval
	}
	return now.Sub(d.Since) >= firstDialAfter
}
