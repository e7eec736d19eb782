package connection

//vigil:pure

import "time"

// TCPEvidence is what the operating system knows of a TCP connection: TCP_INFO on Linux. It shows whether the other
// machine still acknowledges what is sent, although the program there does not answer. Behind a proxy or a load
// balancer, the other machine is the proxy, which may acknowledge for a broker that is long gone.
//
// TCP sends bytes in segments, and sends a segment again until it is acknowledged.
type TCPEvidence struct {
	// Known is false if there is no usable information: on systems other than Linux, in gVisor, and
	// for connections that are not TCP. Then all other fields are zero.
	Known bool

	// Unacked counts the segments that were sent and are not acknowledged yet.
	Unacked int
	// Retransmits is how often the oldest unacknowledged segment was sent again.
	Retransmits int
	// Backoff is how often the kernel has doubled its wait before it sends a segment, or a window probe, again.
	Backoff int
	// SinceData is the time since the last data arrived, whether it was read or not.
	SinceData time.Duration
	// SinceAck is the time since the last acknowledgement arrived.
	SinceAck time.Duration

	// ZeroWindow is true if bytes wait to be sent, but the peer has announced that its receive buffer is full: the
	// program there does not read.
	ZeroWindow bool
	// Probes counts the window probes in a row that got no answer. With them, the kernel checks whether the peer has
	// buffer space again. They are not the heartbeat's probes.
	Probes int
	// Unsent counts the bytes that wait in this machine's kernel to be sent.
	Unsent int
	// Acked counts the bytes that were acknowledged since the connection began.
	Acked int64
	// Delivered counts all segments that were acknowledged, also those after a missing one.
	Delivered int

	// Segments counts all segments received on the connection. It starts again at 0
	// after 4,294,967,295.
	Segments uint32
	// Arrived counts the segments received since the heartbeat's first unanswered probe. They may contain only
	// acknowledgements, or data that the peer sends again because our acknowledgements do not reach it. Since sets it;
	// in a Status it is 0.
	Arrived int
	// Unread is the memory, in bytes, of received data that this program has not read yet. If the program has read all
	// that it can, this data waits for a segment before it that was lost.
	Unread int

	// RTT is the round-trip time of segments and their acknowledgements, smoothed by the kernel. The RTT of a PING is
	// longer, since it includes the time that the programs at both ends need.
	RTT time.Duration
	// Sent counts all segments sent on the connection, Resent those sent again.
	Sent, Resent int
}

// Since returns e with Arrived set to the number of segments received since earlier, an older TCPEvidence of the same
// connection. If Known is false for one of the two, Arrived does not change.
func (e TCPEvidence) Since(earlier TCPEvidence) TCPEvidence {
	if e.Known && earlier.Known {
		e.Arrived = int(e.Segments - earlier.Segments) // correct even if the counter has started again
	}
	return e
}
