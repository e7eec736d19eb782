package detectorsim

//vigil:pure

import (
	"math/rand/v2"
	"slices"
	"time"
)

// stream is a TCP connection over a network that loses packets. Each probe is a segment in one direction,
// and each answer is a segment in the other. The simulation has those parts of TCP that decide when an
// answer arrives:
//
//   - Segments are delivered in order.
//   - A timer sends lost segments again: first after 200 ms and a round trip, then with doubled timeouts.
//   - Before this timer fires, the sender sends a tail loss probe: it repeats the last segment, so that
//     the receiver's acknowledgement shows a loss earlier.
//   - Selective acknowledgements show which segments are lost, as soon as a later one has arrived (RACK).
//   - A congestion window limits the number of segments in transit. After a timeout it is one segment.
//
// While no packet is lost, none of this is simulated: an answer arrives one round trip after its probe.
// Then the loss of the last acknowledgement is ignored, too, because it delays no answer.
type stream struct {
	rng          *rand.Rand
	loss         float64 // probability that a packet is lost
	roundTrip    time.Duration
	firstTimeout time.Duration // the first retransmission timeout: RFC 6298, with Linux's minimum of 200 ms

	pauses episodes // pauses of the peer's process; its kernel does not pause
	dead   bool

	arriving       answers         // answers whose arrival time is already known
	dropNextPacket bool            // the peer's next packet is lost, as send has already decided
	probes         flow            // from us to the peer
	answers        flow            // from the peer to us
	packets        packets         // in transit, in both directions
	sent           []time.Duration // when the unanswered probes in the flow were sent
	delayedReads   []time.Duration // for each probe that waits for the end of the peer's pause: when the peer reads it
}

// The constants of TCP on Linux.
const (
	minRTO         = 200 * time.Millisecond // the shortest retransmission timeout
	initialCwnd    = 10                     // the first congestion window, in segments
	tailProbeSlack = 8 * time.Millisecond   // a tail loss probe is sent after two round trips and this time
	// delayedAck is how long Linux delays an acknowledgement without data, such as our acknowledgement
	// of the last answer. For the peer, this delay is part of the round trip.
	delayedAck = 40 * time.Millisecond
)

func newStream(r *rand.Rand, loss float64, roundTrip time.Duration, pauses episodes) *stream {
	s := &stream{rng: r, loss: loss, roundTrip: roundTrip, firstTimeout: roundTrip + minRTO, pauses: pauses}
	s.reconnect(0)
	return s
}

// reconnect implements network. It discards all packets and segments.
func (s *stream) reconnect(now time.Duration) {
	s.arriving, s.packets, s.sent, s.delayedReads = s.arriving[:0], s.packets[:0], s.sent[:0], s.delayedReads[:0]
	s.dropNextPacket = false
	s.probes.reset(s.firstTimeout)
	s.answers.reset(s.firstTimeout + delayedAck)
}

// idle reports whether all segments are acknowledged and all data was read.
func (s *stream) idle() bool {
	return len(s.probes.segments) == 0 && len(s.answers.segments) == 0 && len(s.packets) == 0 && len(s.delayedReads) == 0
}

// send sends a probe.
func (s *stream) send(now time.Duration) {
	if s.idle() && !s.dead {
		// Decide at once whether the probe and its answer arrive. If both do, TCP need not be simulated.
		arrives := s.rng.Float64() >= s.loss
		answered := arrives && s.rng.Float64() >= s.loss
		if answered {
			// The peer answers after its pause, and after its earlier answers.
			answeredAt := now + s.roundTrip/2
			if end, paused := s.pauses.advanceTo(answeredAt); paused {
				answeredAt = end
			}
			if n := len(s.arriving); n > 0 {
				answeredAt = max(answeredAt, s.arriving[n-1].answered)
			}
			s.arriving.add(answer{at: answeredAt + s.roundTrip/2, answered: answeredAt, probeSent: now})
			return
		}
		s.sent = append(s.sent, now)
		s.probes.enqueue()
		s.probes.transmitted(now, 0)
		if arrives { // then the answer is lost: it is the peer's next packet
			s.dropNextPacket = true
			s.packets.add(packet{at: now + s.roundTrip/2, seq: s.probes.firstSeq, nextSeq: s.answers.nextSeq})
		}
		s.probes.setTimer(now, s.roundTrip)
		return
	}
	// TCP is being simulated already, so the probe is sent after the other segments in the queue.
	s.sent = append(s.sent, now)
	s.probes.enqueue()
	s.flush(now, &s.probes)
}

// transmit sends a packet with segment seq of f, or without a segment if seq is negative. The
// packet also acknowledges the other flow.
func (s *stream) transmit(now time.Duration, f *flow, seq int) {
	fromPeer := f == &s.answers
	if fromPeer && s.dropNextPacket {
		s.dropNextPacket = false
		return
	}
	if s.rng.Float64() < s.loss {
		return
	}
	other := &s.answers // the flow that the sender of this packet receives, and so acknowledges
	if fromPeer {
		other = &s.probes
	}
	s.packets.add(packet{at: now + s.roundTrip/2, toUs: fromPeer, seq: seq, nextSeq: other.nextSeq, receivedAfter: other.receivedAfter})
}

// flush sends lost and new segments, as many as the window allows. It returns true if it has sent any.
func (s *stream) flush(now time.Duration, f *flow) (sent bool) {
	for {
		i := f.nextToSend()
		if i < 0 {
			return sent
		}
		f.transmitted(now, i)
		s.transmit(now, f, f.firstSeq+i)
		f.setTimer(now, s.roundTrip)
		sent = true
	}
}

// next implements network. It returns the time of the earliest event: an arrival, a read of the peer,
// or a timer.
func (s *stream) next() time.Duration {
	at := s.arriving.next()
	if len(s.packets) > 0 {
		at = min(at, s.packets[0].at)
	}
	if len(s.delayedReads) > 0 {
		at = min(at, s.delayedReads[0])
	}
	if !s.dead {
		at = min(at, s.answers.timer)
	}
	return min(at, s.probes.timer)
}

// advance implements network. It handles the event whose time next returns.
func (s *stream) advance() (arrival, bool) {
	switch now := s.next(); {
	case now == s.arriving.next():
		return s.arriving.take()
	case len(s.packets) > 0 && now == s.packets[0].at:
		p := s.packets[0]
		s.packets = slices.Delete(s.packets, 0, 1)
		s.receive(now, p)
	case len(s.delayedReads) > 0 && now == s.delayedReads[0]:
		s.delayedReads = slices.Delete(s.delayedReads, 0, 1)
		s.answers.enqueue()
		s.flush(now, &s.answers)
	case now == s.probes.timer:
		s.handleTimer(now, &s.probes)
	default:
		s.handleTimer(now, &s.answers)
	}
	return arrival{}, false
}

// handleTimer handles the timer of a flow. The first time it sends a tail loss probe. After that,
// it treats all segments in transit as lost, sends the first one again, and doubles the timeout.
func (s *stream) handleTimer(now time.Duration, f *flow) {
	if f.tailProbe {
		f.tailProbe, f.tailProbeSent = false, true
		last := len(f.segments) - 1
		for last > 0 && !f.segments[last].sent() {
			last--
		}
		f.timer = now + f.timeout
		f.transmitted(now, last)
		s.transmit(now, f, f.firstSeq+last)
		return
	}
	f.handleTimeout()
	f.timer = now + f.timeout
	f.transmitted(now, 0)
	s.transmit(now, f, f.firstSeq)
}

// receive handles the arrival of a packet: first its acknowledgement, then its segment.
func (s *stream) receive(now time.Duration, p packet) {
	out, in := &s.probes, &s.answers // the flow that the receiver sends, and the one that it receives
	if !p.toUs {
		out, in = in, out
		if s.dead {
			return
		}
	}
	out.handleAck(now, p, s.roundTrip)
	ackSent := s.flush(now, out)
	if p.seq < 0 {
		return
	}
	for range in.receive(p) { // for each segment that can now be read
		if p.toUs { // it is an answer
			s.arriving.add(answer{at: now, answered: now, probeSent: s.sent[0]})
			s.sent = slices.Delete(s.sent, 0, 1)
			continue
		}
		if n := len(s.delayedReads); n > 0 { // the peer reads the earlier probes first
			s.delayedReads = append(s.delayedReads, s.delayedReads[n-1])
			continue
		}
		if end, paused := s.pauses.advanceTo(now); paused {
			s.delayedReads = append(s.delayedReads, end)
			continue
		}
		out.enqueue()
		ackSent = s.flush(now, out) || ackSent
	}
	if !ackSent {
		s.transmit(now, out, -1)
	}
}

func (s *stream) killPeer(now time.Duration) {
	s.dead = true
	s.arriving.dropUnsent(now)
	s.delayedReads = s.delayedReads[:0]
}

// packet is a packet in transit.
type packet struct {
	at            time.Duration // when the packet arrives
	toUs          bool          // from the peer to us
	seq           int           // the number of its segment; negative if it has only acknowledgements
	nextSeq       int           // acknowledges all segments before this number
	receivedAfter uint64        // acknowledges single later segments, as in flow.receivedAfter
}

// packets has the packets in transit, sorted by their arrival.
type packets []packet

func (ps *packets) add(p packet) {
	*ps = insert(*ps, p, func(a, b packet) bool { return a.at < b.at })
}

// acknowledges reports whether p acknowledges segment seq.
func (p packet) acknowledges(seq int) bool {
	if seq <= p.nextSeq {
		return seq < p.nextSeq // nextSeq is the first missing segment
	}
	bit := seq - p.nextSeq - 1 // of the 64 in receivedAfter
	return bit < 64 && p.receivedAfter>>bit&1 == 1
}
