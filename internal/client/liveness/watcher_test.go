package liveness

import (
	"net"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/testsupport/testenv/virtualtime"
)

// promptServer is a Conn and its transport. It answers a number of PINGs at once, and then dies.
type promptServer struct {
	net.Conn
	t        *testing.T
	activity *Activity
	answers  int // that are left
	checks   int // until the last answer
}

func (s *promptServer) Read(b []byte) (int, error) { return len(b), nil }

func (s *promptServer) Detector() heartbeat.Detector { return heartbeat.Default().Detector(time.Now()) }

func (s *promptServer) Facts(time.Time) Facts {
	return Facts{Reading: true, Pings: Pings{Last: s.activity.LastHeard()}}
}

func (s *promptServer) Apply(d Decision, _ time.Time) {
	wantProbes := d.Evidence.Probes
	if s.answers > 0 {
		s.checks++
	}
	if s.answers > 0 && d.Ping {
		s.answers--
		socket := Socket{Conn: s, Activity: s.activity}
		_, _ = socket.Read(make([]byte, 1))
		wantProbes = 0
	}
	if got := s.activity.CurrentEvidence(d.Evidence).Probes; got != wantProbes {
		s.t.Errorf("the evidence has %d unanswered PINGs, want %d", got, wantProbes)
	}
}

// An idle connection needs one check for each PING. A server that dies after a PONG is still detected in time.
func TestOneCheckForEachPing(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const pings = 10
		start, cfg := time.Now(), heartbeat.Default()
		s := &promptServer{t: t, activity: NewActivity(start), answers: pings}
		w := Watcher{Conn: s, Transport: s, Activity: s.activity, Heartbeat: cfg, Bound: cfg.Bound()}
		loss := w.Run(nil)
		if s.checks != 1+pings {
			t.Errorf("%d checks, want one at the start and one for each of %d PINGs", s.checks, pings)
		}
		if took, want := loss.At.Sub(start), pings*cfg.Idle+cfg.Bound(); took != want {
			t.Errorf("stale after %v, want %v", took, want)
		}
	})
}
