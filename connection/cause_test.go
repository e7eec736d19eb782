package connection

import (
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"vigil/heartbeat"
)

// TestCauseOfSilence has one row for each state that was measured on Linux with dropped packets and stopped processes.
func TestCauseOfSilence(t *testing.T) {
	start := time.Now()
	hb := heartbeat.Evidence{LastHeard: start, Silence: 1800 * time.Millisecond, Probes: 3,
		FirstProbe: start.Add(900 * time.Millisecond), LastProbe: start.Add(1500 * time.Millisecond)}
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	for _, tc := range []struct {
		why  string
		tcp  TCPEvidence
		want Cause
	}{
		{"the platform tells nothing", TCPEvidence{}, CauseStale},
		{"host gone: probes unacknowledged, retransmitted", TCPEvidence{Known: true, Unacked: 3, Backoff: 2, Retransmits: 2, SinceAck: ms(1800)}, CauseHostGone},
		{"host gone amid a stream", TCPEvidence{Known: true, Unacked: 40, Backoff: 3, SinceAck: ms(1750), Unsent: 1 << 20}, CauseHostGone},
		{"host gone, nothing retransmitted yet", TCPEvidence{Known: true, Unacked: 3, SinceAck: ms(1800)}, CauseHostGone},
		{"the way to it is cut: it sends again what we cannot acknowledge", TCPEvidence{Known: true, Unacked: 1, Backoff: 2, Retransmits: 2, SinceAck: ms(1788), Arrived: 1}, CauseUnheard},
		{"an acknowledgement came after the first probe", TCPEvidence{Known: true, Unacked: 1, Backoff: 1, Retransmits: 1, SinceAck: ms(500), Arrived: 2}, CauseHostGone},
		{"frozen: each probe acknowledged", TCPEvidence{Known: true, SinceAck: ms(300)}, CauseFrozen},
		{"acknowledged, and received data cannot be read", TCPEvidence{Known: true, Unacked: 1, SinceAck: ms(20), Unread: 2304}, CauseStalled},
		{"the same, with a probe lost on its way as well", TCPEvidence{Known: true, Unacked: 2, Retransmits: 1, SinceAck: ms(20), Unread: 2304}, CauseStalled},
		{"something came that cannot be read, and then the host went", TCPEvidence{Known: true, Unacked: 3, Backoff: 2, SinceAck: ms(1500), Unread: 2304}, CauseHostGone},
		{"frozen: the last probe was just sent", TCPEvidence{Known: true, Unacked: 1, SinceAck: ms(300)}, CauseFrozen},
		{"frozen, the first probe's acknowledgement only", TCPEvidence{Known: true, SinceAck: ms(905)}, CauseFrozen},
		{"cut at the first probe, and new data has delayed TCP's timer", TCPEvidence{Known: true, Unacked: 80, SinceAck: ms(890)}, CauseHostGone},
		{"frozen: several messages were just sent", TCPEvidence{Known: true, Unacked: 80, SinceAck: ms(300)}, CauseFrozen},
		{"frozen, and an overloaded program has asked its kernel late", TCPEvidence{Known: true, SinceAck: ms(1856), Arrived: 3}, CauseFrozen},
		{"frozen, and far away", TCPEvidence{Known: true, Unacked: 3, SinceAck: ms(890), RTT: ms(600)}, CauseFrozen},
		{"zero window, its probes acknowledged", TCPEvidence{Known: true, Backoff: 2, SinceAck: ms(400), ZeroWindow: true, Unsent: 9000}, CauseNotReading},
		{"a window closed before the first probe of it, and nothing acknowledged since", TCPEvidence{Known: true, SinceAck: ms(1200), ZeroWindow: true, Unsent: 9000}, CauseStale},
		{"a window closed for the moment, by a reader slower than we are", TCPEvidence{Known: true, SinceAck: ms(4), ZeroWindow: true, Unsent: 9000}, CauseFrozen},
		{"zero window, one of its probes not acknowledged", TCPEvidence{Known: true, Backoff: 2, SinceAck: ms(640), ZeroWindow: true, Unsent: 9000, Probes: 1}, CauseNotReading},
		{"zero window, and the host went at the last byte, a millisecond rounded away", TCPEvidence{Known: true, Backoff: 3, SinceAck: ms(1799), ZeroWindow: true, Unsent: 2924176, Probes: 3}, CauseHostGone},
		{"zero window, then the host went lately", TCPEvidence{Known: true, Backoff: 3, SinceAck: ms(1200), ZeroWindow: true, Unsent: 9000, Probes: 2}, CauseHostGone},
		{"zero window, then the host went at the first probe", TCPEvidence{Known: true, Backoff: 2, SinceAck: ms(850), ZeroWindow: true, Unsent: 9000, Probes: 2}, CauseHostGone},
		{"zero window, then the host went", TCPEvidence{Known: true, Backoff: 4, SinceAck: ms(1800), ZeroWindow: true, Unsent: 9000}, CauseHostGone},
		{"our own machine has no route", TCPEvidence{Known: true, Backoff: 2, SinceAck: ms(1800), Unsent: 900}, CauseHostGone},
		{"nothing was acknowledged, and nothing waits for that", TCPEvidence{Known: true, SinceAck: ms(1800)}, CauseStale},
	} {
		if got := CauseOfSilence(hb, tc.tcp); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.why, got, tc.want)
		}
	}
}

// A program that was stopped has sent no probes in that time, so no acknowledgement is missing.
func TestLateProbesDoNotShowALostHost(t *testing.T) {
	start := time.Now()
	silence := heartbeat.Evidence{LastHeard: start, Silence: 3 * time.Second, Probes: 6, Late: 1700 * time.Millisecond,
		FirstProbe: start.Add(900 * time.Millisecond), LastProbe: start.Add(3 * time.Second)}
	tcp := TCPEvidence{Known: true, Unacked: 2, SinceAck: 1800 * time.Millisecond}
	if got := CauseOfSilence(silence, tcp); got != CauseFrozen {
		t.Errorf("%v, want %v", got, CauseFrozen)
	}
}

func TestArrivedIsCountedFromTheFirstProbe(t *testing.T) {
	earlier := TCPEvidence{Known: true, Segments: 1<<32 - 2}
	if e := (TCPEvidence{Known: true, Segments: 3}).Since(earlier); e.Arrived != 5 {
		t.Errorf("%d segments, want 5, with a counter that wrapped", e.Arrived)
	}
	if e := (TCPEvidence{Known: true, Segments: 3}).Since(TCPEvidence{}); e.Arrived != 0 {
		t.Errorf("%d segments since a state without TCP data", e.Arrived)
	}
}

func TestCauseOfError(t *testing.T) {
	for err, want := range map[error]Cause{
		io.EOF: CauseClosed,
		&net.OpError{Op: "read", Err: os.NewSyscallError("read", syscall.ECONNRESET)}:      CauseReset,
		&net.OpError{Op: "write", Err: os.NewSyscallError("write", syscall.EPIPE)}:         CauseReset,
		&net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}: CauseRefused,
		&net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ENETUNREACH)}:  CauseUnknown,
		&net.OpError{Op: "read", Err: os.NewSyscallError("read", syscall.ETIMEDOUT)}:       CauseUnknown,
	} {
		if got := CauseOfError(err); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
}
