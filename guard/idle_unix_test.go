//go:build unix

package guard_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// Many idle connections of the guard or the subscriber cost at most 1.5 times the CPU time of nats.go with a PING every
// second. A single one shares no wake-ups, and is only measured. The server runs in another process, and does not count.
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
	withOption := func(option nats.Option) connectFunc {
		return func(t *testing.T) func() {
			return testenv.MustGet[*nats.Conn](t)(natsConnect(p.URL(), option)).Close
		}
	}
	connectSubscriber := func(t *testing.T) func() {
		s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), p.URL(), subscriber.Config{}))
		return func() { _ = s.Close() }
	}
	for _, connections := range []int{1, 500} {
		t.Run(strconv.Itoa(connections), func(t *testing.T) {
			ratios := make(map[string][]float64)
			for range 3 {
				plain := idleCost(t, connections, withOption(nats.PingInterval(time.Second)))
				guarded := idleCost(t, connections, withOption(guard.Option(guard.Config{})))
				own := idleCost(t, connections, connectSubscriber)
				t.Logf("of one core: nats.go %.3f %%, guard %.3f %%, subscriber %.3f %%", 100*plain, 100*guarded, 100*own)
				ratios["guard"] = append(ratios["guard"], guarded/plain)
				ratios["subscriber"] = append(ratios["subscriber"], own/plain)
			}
			for name, all := range ratios {
				slices.Sort(all)
				median := all[1]
				t.Logf("the %s costs %.2f times as much as nats.go", name, median)
				if median > 1.5 && connections > 1 {
					t.Errorf("the %s costs more than 1.5 times as much", name)
				}
			}
		})
	}
}

// connectFunc opens one connection.
type connectFunc func(*testing.T) (closeConn func())

// idleCost returns the part of a core that this process uses for idle connections.
func idleCost(t *testing.T, connections int, connect connectFunc) float64 {
	start := time.Now()
	for i := range connections {
		// The connections begin at different times, as in a real program. Otherwise their timers would fire together.
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(connections))))
		closeConn := connect(t)
		defer closeConn()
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
