package detectorsim

//vigil:pure

import (
	"math"
	"slices"
	"time"
)

// Times in this package are virtual: durations since the start of the simulation. The constant never
// is later than all of them.
const never time.Duration = math.MaxInt64

// network transports probes to a peer, and its answers and other data back. The simulation calls advance
// at the time that next returns.
type network interface {
	// send sends a probe.
	send(now time.Duration)

	// next returns when to call advance, or never if nothing will happen.
	next() time.Duration

	// advance handles the event that is due at next. If bytes from the peer have arrived, it
	// returns them and true.
	advance() (arrival, bool)

	// killPeer makes the peer vanish. Bytes that it has already sent still arrive.
	killPeer(now time.Duration)

	// reconnect replaces the connection. Everything that is in transit on the old one is lost.
	reconnect(now time.Duration)
}

// arrival describes bytes that have arrived from the peer.
type arrival struct {
	answer    bool          // the bytes are the answer to a probe; false for other data
	probeSent time.Duration // when the answered probe was sent
}

// answer is an answer in transit.
type answer struct {
	at        time.Duration // when the answer arrives
	answered  time.Duration // when the peer sends the answer
	probeSent time.Duration // when the probe was sent
}

// answers has the answers in transit, sorted by their arrival.
type answers []answer

func (as *answers) add(x answer) {
	*as = insert(*as, x, func(a, b answer) bool { return a.at < b.at })
}

// insert adds x to sorted, after the elements that are not greater. It searches from the end,
// because most elements belong there.
func insert[S ~[]E, E any](sorted S, x E, less func(a, b E) bool) S {
	i := len(sorted)
	for i > 0 && less(x, sorted[i-1]) {
		i--
	}
	return slices.Insert(sorted, i, x)
}

// next returns when the next answer arrives.
func (as answers) next() time.Duration {
	if len(as) == 0 {
		return never
	}
	return as[0].at
}

// take removes the next answer, and returns it as an arrival. The second result is always true, so that
// network.advance can return the results of take directly.
func (as *answers) take() (arrival, bool) {
	x := (*as)[0]
	*as = slices.Delete(*as, 0, 1)
	return arrival{answer: true, probeSent: x.probeSent}, true
}

// dropUnsent removes the answers that the peer has not sent yet. now is the time at which it dies.
func (as *answers) dropUnsent(now time.Duration) {
	*as = slices.DeleteFunc(*as, func(x answer) bool { return x.answered > now })
}
