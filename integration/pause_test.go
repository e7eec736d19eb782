package integration_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/subscriber"
)

// clientEnv makes this binary a subscriber that connects to this URL, and prints its events to standard error.
const clientEnv = "VIGIL_INTEGRATION_CLIENT"

// clientName is the name of that subscriber.
const clientName = "reader"

// subscribe runs the process that startClient starts. After SIGTERM, it ends when its heartbeat has worked for a while.
func subscribe(url string) int {
	fault.ExitWithParent()
	sub, err := subscriber.Connect(context.Background(), url, subscriber.Config{
		Name:    clientName,
		OnEvent: func(e subscriber.Event) { fmt.Fprintln(os.Stderr, e) },
	})
	if err == nil {
		_, err = sub.SubscribeFunc("numbers", func(*subscriber.Msg) {})
	}
	if err == nil {
		err = sub.Flush(context.Background()) // so that a pause begins while the heartbeat runs
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	fmt.Println("subscribed")
	<-terminated
	// A false alarm would come within two detection times.
	limit := time.Now().Add(2 * heartbeat.Default().Bound())
	if !testenv.Poll(func() bool { return sub.Status().LastHeard.After(limit) }) {
		return 1
	}
	sub.Close()
	return 0
}

// startClient starts a subscriber in its own process, which can be stopped and starved. It returns the events that the
// process prints.
func startClient(t *testing.T, h *host) (*fault.Process, *transcript) {
	t.Helper()
	told := new(transcript)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p, err := fault.StartProcess(ctx, fault.Command{Env: []string{clientEnv + "=" + h.url()}, Stderr: told})
	testenv.Must(t, err)
	t.Cleanup(p.Kill)
	return p, told
}

// If the process of a client is stopped for a while, the client does not report a dead broker, neither then nor when it
// continues.
func TestClientIsPaused(t *testing.T) {
	t.Parallel()
	pauses := []time.Duration{3 * time.Second, time.Second, 12 * time.Second, time.Minute}
	pauses = pauses[:testenv.Pick(1, 3, 4)]
	each(t, []fault.Mode{onLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		for _, pause := range pauses {
			t.Run(pause.String(), func(t *testing.T) {
				t.Parallel()
				h := newHost(t, mode, broker)
				idle, told := startClient(t, h)
				testenv.Must(t, idle.Pause(pause))
				testenv.Must(t, idle.Terminate())
				testenv.Await(t, "the end of the client", idle.Done())
				testenv.Must(t, idle.Err())
				closedByBroker := 0
				if broker == lab.Vigil && pause > 30*time.Second { // it closes a client that is silent for so long
					closedByBroker = told.count(": server error: 'Stale Connection'")
				}
				if n := told.count("lost"); n > closedByBroker {
					t.Errorf("%d losses:\n%s", n, told)
				}
			})
		}
	})
}

// A broker vanishes while the client is stopped. The client detects that after it has continued.
func TestBrokerVanishesDuringAPause(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		client, told := startClient(t, h)
		testenv.Must(t, client.Freeze())
		time.Sleep(500 * time.Millisecond) // the host vanishes in the middle of the pause
		h.vanish(t)
		time.Sleep(3 * time.Second) // the rest of the pause
		testenv.Must(t, client.Thaw())
		resumed := time.Now()
		told.awaitLine(t, 0, "lost", "stale")
		t.Logf("detected %v after the client had continued", time.Since(resumed))
	})
}

// A client with 2 % of a CPU is late with everything. It must not report a dead broker.
func TestClientIsStarved(t *testing.T) {
	t.Parallel()
	length := testenv.Pick(4*time.Second, 15*time.Second, time.Minute)
	each(t, []fault.Mode{onLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		client, told := startClient(t, h)
		starved, err := client.Starve(0.02)
		if unsupported, ok := errors.AsType[*fault.UnsupportedError](err); ok {
			testenv.NeedPrivilege(t, unsupported)
		}
		testenv.Must(t, err)
		time.Sleep(length) // the length of the fault
		testenv.Must(t, starved.End())
		if n := told.count("lost"); n > 0 {
			t.Errorf("%d losses in %v:\n%s", n, length, told)
		}
		t.Logf("in %v: %d times suspect, no loss", length, told.count("suspect"))
	})
}
