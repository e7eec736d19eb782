//go:build slow

package takeback_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.Play(map[string]func([]string) error{unprivilegedCommand: execUnprivileged, clientCommand: runClient})
	cluster.Main(m, 12) // the tests wait for silences
}

// forEach runs a parallel subtest for each kind of client and each congestion control.
func forEach(t *testing.T, kinds []clientKind, test func(*testing.T, clientKind, *scene)) {
	for _, kind := range kinds {
		for _, congestionControl := range congestionControls {
			t.Run(string(kind)+"/"+congestionControl, func(t *testing.T) {
				t.Parallel()
				test(t, kind, newScene(t, kind, congestionControl))
			})
		}
	}
}

// Without this, checkNoCapability could accept every process.
func TestCapabilitiesAreDetected(t *testing.T) {
	testenv.NeedPrivilege(t, fault.IsolationError())
	if checkNoCapability() == nil {
		t.Error("no error for the test's process, which is root in its namespaces")
	}
}

// Nothing is published before the cut. So the unconfirmed messages are exactly the lost ones.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	forEach(t, []clientKind{guarded, guardedTLS, resending, ownClient, ownClientTLS}, func(t *testing.T, kind clientKind, s *scene) {
		s.cut(fault.Both)
		o := s.finish()
		if o.lost != o.Unconfirmed {
			t.Error("the unconfirmed messages are not the lost ones")
		}
		if o.TakenBack == 0 && kind != guardedTLS { // the guard is beneath TLS, and cannot take messages back
			t.Error("no message was taken back")
		}
		if kind == guardedTLS && !strings.Contains(o.Events, "none taken back: ") {
			t.Error("no event has the reason for not taking messages back")
		}
		if kind == resending && o.lost > 0 {
			t.Error("messages are lost despite ResendUnacknowledged")
		}
	})
}

// This measures the loss that the manual states: at five messages a second, mostly two or three, and at times four.
func TestLossAtFiveMessagesASecond(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	forEach(t, []clientKind{guarded, ownClient, ownClientTLS}, func(t *testing.T, _ clientKind, s *scene) {
		s.interval = 200 * time.Millisecond
		s.publishFor(2*time.Second + rand.N(time.Second)) // the cut begins at any moment between two PINGs
		s.cut(fault.Both)
		o := s.finish()
		if o.lost > 4 {
			t.Errorf("%d lost, want at most 4", o.lost)
		}
	})
}

// The cut is over before the connection becomes stale, but TCP has not tried again yet. The old server has 50 ms to
// answer, so the machine must be quiet.
func TestShortCutCostsNothing(t *testing.T) {
	testenv.NeedLong(t)
	checkShortCut(t, 400*time.Millisecond, guarded, guardedTLS, ownDialer, ownClient, ownClientTLS, behindProxy)
}

// The connection becomes stale during the cut, because much of its silence is from before the cut. Only TCP_INFO shows
// that, and ownDialer hides it.
func TestShortCutJustBeforeAPing(t *testing.T) {
	testenv.NeedLong(t)
	checkShortCut(t, 750*time.Millisecond, guarded, guardedTLS, ownClient, ownClientTLS, behindProxy)
}

func checkShortCut(t *testing.T, afterLogin time.Duration, kinds ...clientKind) {
	forEach(t, kinds, func(t *testing.T, _ clientKind, s *scene) {
		s.publishFor(afterLogin) // the silence counts from the last PONG, which is that of the login
		s.cut(fault.Both)
		// TCP tries again after about 1 s, and then after 2 s. A timer ends the cut, because Publish can wait meanwhile.
		var healedAt time.Time
		healed := make(chan error, 1)
		time.AfterFunc(1150*time.Millisecond, func() {
			err := s.first.Host.Heal()
			healedAt = time.Now()
			healed <- err
		})
		s.publishFor(4 * time.Second)
		testenv.Must(t, <-healed)
		o := s.finish()
		if o.lost > 0 || s.hasMoved() {
			t.Fatalf("the client has left its server, or lost messages; the cut was over at %s", healedAt.Format("15:04:05.000"))
		}
		if !o.WasLost {
			t.Skip("SKIP: TCP has tried again before the connection became stale, as BBR does at times")
		}
	})
}

// The old socket must send nothing after the cut, even if the client cannot take its messages back.
func TestOrderAfterLeaving(t *testing.T) {
	t.Parallel()
	forEach(t, []clientKind{guarded, guardedTLS, ownClient, ownClientTLS, behindProxy}, func(t *testing.T, kind clientKind, s *scene) {
		s.publishFor(300 * time.Millisecond)
		s.cut(fault.Both)
		s.publishFor(3 * time.Second)
		s.publishUntil(s.hasMoved)
		s.heal()
		s.publishFor(4 * time.Second) // a socket that was only closed sends again about 3.3 s and 6.6 s after the cut began
		if o := s.finish(); kind == behindProxy && !strings.Contains(o.Events, "none taken back: the proxy") {
			t.Error("no event has the reason for not taking messages back")
		}
	})
}

// The server looks paused at the loss, and is cut off later. With TLS, the guard writes to its socket meanwhile.
func TestCutAfterAPause(t *testing.T) {
	t.Parallel()
	forEach(t, []clientKind{guardedTLS, behindProxy}, func(t *testing.T, kind clientKind, s *scene) {
		testenv.Must(t, s.first.Process.Freeze())
		testenv.Eventually(t, "the loss", func() bool { return s.report().WasLost })
		s.cut(fault.Both)
		testenv.Must(t, s.first.Process.Thaw())
		s.publishUntil(s.hasMoved)
		s.heal()
		s.publishFor(4 * time.Second) // a socket that was only closed would send its data in this time
		o := s.finish()
		if kind == behindProxy && !strings.Contains(o.Events, "none taken back: the proxy") {
			t.Error("no event has the reason for not taking messages back")
		}
	})
}

// The cut heals shortly before or after the client leaves its server.
func TestCutsCauseNoDuplicate(t *testing.T) {
	t.Parallel()
	kinds := []clientKind{guarded, ownClient, ownClientTLS}
	for seed := range testenv.Pick(0, 24, 600) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(uint64(seed), 1))
			upTo := func(ms int) time.Duration { return time.Duration(rng.IntN(ms)) * time.Millisecond }
			s := newScene(t, kinds[seed%len(kinds)], congestionControls[seed%len(congestionControls)])
			s.publishFor(upTo(900))
			s.cut([]fault.Direction{fault.Both, fault.ToHost}[rng.IntN(2)])
			s.publishFor(800*time.Millisecond + upTo(1400))
			s.heal()
			s.publishFor(2 * time.Second) // a socket that was only closed would send its data in this time
			s.finish()
		})
	}
}

// The last acknowledgement arrives at about the time of the first PING, as from a paused server. With BBR, TCP may resend
// nothing until the connection is stale, since each new message restarts its timer.
func TestCutJustBeforeTheFirstPing(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	for before := 830 * time.Millisecond; before < 900*time.Millisecond; before += 2 * time.Millisecond {
		t.Run(before.String(), func(t *testing.T) {
			t.Parallel()
			s := newScene(t, guarded, "bbr")
			s.publishFor(before)
			s.cut(fault.ToHost)
			s.publishUntil(s.hasMoved)
			s.heal()
			s.publishFor(2 * time.Second) // a socket that was only closed would send its data in this time
			if o := s.finish(); strings.Contains(o.Events, connection.CauseFrozen.String()) {
				t.Error("the client takes the server for paused")
			}
		})
	}
}
