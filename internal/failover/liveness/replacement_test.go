package liveness

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
)

func TestReplacement(t *testing.T) {
	a, b := ServerID{Address: "10.0.0.1:4222", ID: "A"}, ServerID{Address: "10.0.0.2:4222", ID: "B"}
	acked := connection.TCPEvidence{Known: true, RTT: time.Millisecond}
	lost := connection.TCPEvidence{Known: true, RTT: time.Millisecond, Unacked: 1, Backoff: 3, SinceAck: 2 * time.Second}
	full := lost
	full.ZeroWindow = true
	start := time.Now()
	for _, tc := range []struct {
		name   string
		new    ServerID
		cause  connection.Cause
		silent time.Duration // before the new connection's INFO
		tcp    func(since time.Duration) connection.TCPEvidence
		want   time.Duration // from INFO to closing the old connection
	}{
		{"same server after a cut: TCP has to send again", a, connection.CauseHostGone, 4 * time.Second,
			func(time.Duration) connection.TCPEvidence { return lost }, 5 * time.Second},
		{"same server, no TCP data", a, connection.CauseStale, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return connection.TCPEvidence{} }, 3 * time.Second},
		{"same server after a long cut", a, connection.CauseHostGone, time.Minute,
			func(time.Duration) connection.TCPEvidence { return lost }, 15 * time.Second},
		{"same server, but only new connections pass", a, connection.CauseHostGone, 2 * time.Second,
			func(since time.Duration) connection.TCPEvidence {
				tcp := lost
				if since >= 400*time.Millisecond {
					tcp.Resent++
				}
				return tcp
			}, 800 * time.Millisecond},
		{"same server, and it acknowledges what was sent again", a, connection.CauseHostGone, 2 * time.Second,
			func(since time.Duration) connection.TCPEvidence {
				if since < 400*time.Millisecond {
					return lost
				}
				tcp := acked
				tcp.Resent++
				return tcp
			}, 3 * time.Second},
		{"another process at the address", ServerID{Address: a.Address, ID: "C"}, connection.CauseFrozen, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 0},
		{"same server at another address", ServerID{Address: b.Address, ID: a.ID}, connection.CauseStale, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 3 * time.Second},
		{"the same address, and the new server's ID is unknown", ServerID{Address: a.Address, ID: ""}, connection.CauseFrozen, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 3 * time.Second},
		{"another server, old host gone", b, connection.CauseHostGone, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return lost }, 0},
		{"another server, old one paused", b, connection.CauseFrozen, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 5 * time.Second},
		{"another server, old one has acknowledged late PINGs", b, connection.CauseStale, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 5 * time.Second},
		{"another server, old one reads nothing", b, connection.CauseNotReading, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return acked }, 5 * time.Second},
		{"another server, old one has no space for a segment", b, connection.CauseNotReading, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return full }, 5 * time.Second},
		{"another server, old one paused, then its host gone", b, connection.CauseFrozen, 2 * time.Second,
			func(since time.Duration) connection.TCPEvidence {
				if since < time.Second {
					return acked
				}
				return lost
			}, time.Second},
		{"another server, nothing known of the old one", b, connection.CauseStale, 2 * time.Second,
			func(time.Duration) connection.TCPEvidence { return connection.TCPEvidence{} }, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := Replacement{Old: a, New: tc.new, Loss: &connection.Loss{Cause: tc.cause}, SilentSince: start.Add(-tc.silent), Answered: start, PausedWait: Path{}.PausedWait(0)}
			since := time.Duration(0)
			for !r.Due(start.Add(since), tc.tcp(since), failover.NoResult) {
				if since += 20 * time.Millisecond; since > time.Minute {
					t.Fatal("the old connection is never closed")
				}
			}
			if since != tc.want {
				t.Errorf("closed after %v, want %v", since, tc.want)
			}
		})
	}
}

// A link can return with a longer round trip than TCP has measured. The old connection lives, and has the messages of the outage.
func TestSlowerLinkIsNoForgottenConnection(t *testing.T) {
	server, start := ServerID{Address: "a", ID: "A"}, time.Unix(100, 0)
	const resentAt, roundTrip, silence = 100 * time.Millisecond, 350 * time.Millisecond, 6 * time.Second
	r := Replacement{Old: server, New: server, Loss: &connection.Loss{Cause: connection.CauseHostGone}, SilentSince: start.Add(-silence), Answered: start}
	for since := time.Duration(0); since < silence; since += 20 * time.Millisecond {
		tcp := connection.TCPEvidence{Known: true, RTT: time.Millisecond, Unacked: 1}
		if since >= resentAt {
			tcp.Resent = 1
		}
		if since >= resentAt+roundTrip {
			tcp.Unacked, tcp.Acked = 0, 6
		}
		isDue := r.Due(start.Add(since), tcp, failover.NoResult)
		if isDue {
			t.Fatalf("the old connection is closed after %v", since)
		}
	}
}

// The long wait has begun, and its keep-alives get no answer for some seconds.
func TestLongWaitWithLostKeepAlives(t *testing.T) {
	server, start := ServerID{Address: "a", ID: "A"}, time.Unix(100, 0)
	const firstLost, silence = 20, 80 // in seconds
	for lost, want := range map[int]int{0: 136, 3: 136, 14: 136, 1000: firstLost + 15} {
		r := Replacement{Old: server, New: server, Loss: &connection.Loss{Cause: connection.CauseHostGone},
			SilentSince: start.Add(-silence * time.Second), Answered: start, NeedsQueued: true}
		second, tcp := 0, connection.TCPEvidence{Known: true, Acked: 6}
		for !r.Due(start.Add(time.Duration(second)*time.Second), tcp, failover.NoResult) {
			second++
			tcp.Probes = 0
			if n := second - firstLost; n > 0 && n <= lost {
				tcp.Probes = n
			}
		}
		if second != want {
			t.Errorf("%d keep-alives are lost: the wait ends after %d s, want %d s", lost, second, want)
		}
	}
}
