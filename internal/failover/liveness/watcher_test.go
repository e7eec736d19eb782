package liveness

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"vigil/heartbeat"
)

// promptServer is a Conn and its transport. It answers a number of PINGs at once, and then dies.
type promptServer struct {
	net.Conn
	t        *testing.T
	activity *Socket
	answers  int // that are left
	checks   int // until the last answer
}

func (s *promptServer) Read(b []byte) (int, error) { return len(b), nil }

func (s *promptServer) Detector() heartbeat.Detector { return heartbeat.Default().Detector(time.Now()) }

func (s *promptServer) Facts(time.Time) ConnFacts {
	return ConnFacts{Reading: true, Last: s.activity.LastHeard()}
}

func (s *promptServer) Apply(d Decision, _ time.Time) {
	wantProbes := d.Evidence.Probes
	if s.answers > 0 {
		s.checks++
	}
	if s.answers > 0 && d.Ping {
		s.answers--
		_, _ = s.activity.Read(make([]byte, 1))
		wantProbes = 0
	}
	if got := s.activity.CurrentEvidence(d.Evidence).Probes; got != wantProbes {
		s.t.Errorf("the evidence has %d unanswered PINGs, want %d", got, wantProbes)
	}
}

// An idle connection needs one check for each PING. A server that dies after a PONG is still detected in time.
func TestOneCheckForEachPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pings = 10
		start, cfg := time.Now(), heartbeat.Default()
		s := &promptServer{t: t, answers: pings}
		s.activity = NewSocket(s, Suspended)
		w := Watcher{Conn: s, Socket: s.activity, Heartbeat: cfg}
		loss := w.Run(nil)
		if s.checks != 1+pings {
			t.Errorf("%d checks, want one at the start and one for each of %d PINGs", s.checks, pings)
		}
		if took, want := loss.At.Sub(start), pings*cfg.Idle+cfg.Bound(); took != want {
			t.Errorf("stale after %v, want %v", took, want)
		}
	})
}

// lateServer is a Conn and its transport. Its first byte arrives while the Watcher reports the suspicion.
type lateServer struct {
	promptServer
	arrivedAt, aliveAt time.Time
}

func (s *lateServer) Apply(d Decision, now time.Time) {
	switch {
	case d.State == heartbeat.StateSuspect && s.arrivedAt.IsZero():
		s.arrivedAt = now
		_, _ = s.activity.Read(make([]byte, 1))
	case d.State == heartbeat.StateAlive && !s.arrivedAt.IsZero() && s.aliveAt.IsZero():
		s.aliveAt = now
	}
}

// The reader wakes the Watcher only after the check that has found the suspicion. An earlier byte must not wait for a timer.
func TestDataDuringACheckEndsTheSuspicionAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := heartbeat.Default()
		s := new(lateServer)
		s.activity = NewSocket(s, Suspended)
		w := Watcher{Conn: s, Socket: s.activity, Heartbeat: cfg}
		w.Run(nil)
		if s.arrivedAt.IsZero() || !s.aliveAt.Equal(s.arrivedAt) {
			t.Errorf("the byte has arrived at %v, and the connection is alive at %v", s.arrivedAt, s.aliveAt)
		}
	})
}
