//go:build slow

package loadtest

import (
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// While twice as many clients as CPUs publish at full speed, a client that sends a PING
// now and then still gets its PONGs quickly. TestPollerIsFair shows why.
func TestQuietClientBesideFloods(t *testing.T) {
	testenv.NeedLong(t)
	if testenv.Race {
		t.Skip("only without the race detector: it measures times")
	}
	const tries, most = 3, 5e-3 // seconds
	var half float64
	for range tries { // the machine may be busy at times
		half = pingBesideFloods(t, 2*runtime.NumCPU())
		t.Logf("median: %.2f ms", half*1e3)
		if half < most {
			return
		}
	}
	t.Errorf("during floods, a PING takes %.2f ms, want %.0f ms", half*1e3, most*1e3)
}

// pingBesideFloods returns the median round-trip time of PINGs, in seconds, while other
// clients publish as fast as they can.
func pingBesideFloods(t *testing.T, floods int) float64 {
	b := startChild(t, childConfig{})
	load := strings.Repeat("PUB flood 100\r\n"+strings.Repeat("x", 100)+"\r\n", 500)
	var publishers sync.WaitGroup
	defer publishers.Wait()
	for range floods {
		conn := b.dial(t, quietConnect)
		rawFlush(t, conn, "")
		defer conn.Close()
		publishers.Go(func() { flood(conn, load) })
	}
	quiet := b.dial(t, quietConnect)
	rawFlush(t, quiet, "")
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	var times []float64
	for begun := time.Now(); time.Since(begun) < time.Second; <-pace.C {
		asked := time.Now()
		rawFlush(t, quiet, "")
		times = append(times, time.Since(asked).Seconds())
	}
	return median(times)
}

// flood sends load repeatedly until the connection is closed.
func flood(conn net.Conn, load string) {
	for {
		if _, err := io.WriteString(conn, load); err != nil {
			return
		}
	}
}
