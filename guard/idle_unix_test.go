//go:build unix

package guard_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

// Idle guarded connections cost at most 1.5 times the CPU time of nats.go with a PING every second. The server runs in
// another process, so its CPU time does not count.
func TestIdleCost(t *testing.T) {
	testenv.NeedLong(t)
	file := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(file, []byte(`listen: "127.0.0.1:-1"`), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p := testenv.MustGet[*fault.Process](t)(fault.StartProcess(ctx, fault.Command{Env: []string{serverEnv + "=" + file}}))
	t.Cleanup(p.Kill)
	var ratios []float64
	for range 3 {
		plain := idleCost(t, p.URL(), nats.PingInterval(time.Second))
		guarded := idleCost(t, p.URL(), guard.Option(guard.Config{}))
		t.Logf("of one core: nats.go %.2f %%, guarded %.2f %%, %.2f times as much", 100*plain, 100*guarded, guarded/plain)
		ratios = append(ratios, guarded/plain)
	}
	slices.Sort(ratios)
	if median := ratios[1]; median > 1.5 {
		t.Errorf("the guard costs %.2f times as much", median)
	}
}

// idleCost returns the part of a core that this process uses for 500 idle connections.
func idleCost(t *testing.T, url string, option nats.Option) float64 {
	const connections = 500
	start := time.Now()
	for i := range connections {
		// The connections begin at different times, as in a real program. Otherwise their timers would fire together.
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / connections)))
		defer testenv.MustGet[*nats.Conn](t)(natsConnect(url, option)).Close()
	}
	time.Sleep(time.Second) // the measurement omits the first PING interval, which is not typical
	start, before := time.Now(), cpuTime(t)
	time.Sleep(4 * time.Second) // the length of the measurement
	return (cpuTime(t) - before).Seconds() / time.Since(start).Seconds()
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
