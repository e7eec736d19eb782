//go:build slow

package nofalsealarm_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// startClient starts a subscriber in its own process, which can be stopped and starved. It returns the events that the
// process prints.
func startClient(t *testing.T, h *rig.Host) (*fault.Process, *rig.Transcript) {
	t.Helper()
	told := new(rig.Transcript)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	p, err := fault.StartProcess(ctx, fault.Command{Env: []string{rig.ClientEnv + "=" + h.URL()}, Stderr: told})
	testenv.Must(t, err)
	t.Cleanup(p.Kill)
	return p, told
}

// If the process of a client is stopped for a while, the client does not report a dead broker, neither then nor when it
// continues.
func TestClientIsPaused(t *testing.T) {
	testenv.NeedSignals(t)
	t.Parallel()
	pauses := []time.Duration{3 * time.Second, time.Second, 12 * time.Second, time.Minute}
	pauses = pauses[:testenv.Pick(1, 3, 4)]
	rig.Each(t, []fault.Mode{rig.OnLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		for _, pause := range pauses {
			t.Run(pause.String(), func(t *testing.T) {
				t.Parallel()
				h := rig.NewHost(t, mode, broker)
				idle, told := startClient(t, h)
				testenv.Must(t, idle.Pause(pause))
				testenv.Must(t, idle.Terminate())
				testenv.Await(t, "the end of the client", idle.Done())
				testenv.Must(t, idle.Err())
				closedByBroker := 0
				if broker == lab.Vigil && pause > 30*time.Second { // it closes a client that is silent for so long
					closedByBroker = told.Count(": server error: 'Stale Connection'")
				}
				if n := told.Count("lost"); n > closedByBroker {
					t.Errorf("%d losses:\n%s", n, told)
				}
			})
		}
	})
}

// A broker vanishes while the client is stopped. The client detects that after it has continued.
func TestBrokerVanishesDuringAPause(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		client, told := startClient(t, h)
		testenv.Must(t, client.Freeze())
		time.Sleep(500 * time.Millisecond) // the host vanishes in the middle of the pause
		h.Vanish(t)
		time.Sleep(3 * time.Second) // the rest of the pause
		testenv.Must(t, client.Thaw())
		resumed := time.Now()
		told.AwaitLine(t, 0, "lost", "stale")
		t.Logf("detected %v after the client had continued", time.Since(resumed))
	})
}

// A client with 2 % of a CPU is late with everything. It must not report a dead broker.
func TestClientIsStarved(t *testing.T) {
	t.Parallel()
	length := testenv.Pick(4*time.Second, 15*time.Second, time.Minute)
	rig.Each(t, []fault.Mode{rig.OnLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		client, told := startClient(t, h)
		starved, err := client.Starve(0.02)
		if unsupported, ok := errors.AsType[*fault.UnsupportedError](err); ok {
			testenv.NeedPrivilege(t, unsupported)
		}
		testenv.Must(t, err)
		time.Sleep(length) // the length of the fault
		testenv.Must(t, starved.End())
		if n := told.Count("lost"); n > 0 {
			t.Errorf("%d losses in %v:\n%s", n, length, told)
		}
		t.Logf("in %v: %d times suspect, no loss", length, told.Count("suspect"))
	})
}
