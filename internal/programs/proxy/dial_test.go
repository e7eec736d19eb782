package proxy

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/client/search"
	"vigil/internal/testsupport/testbroker/memnet"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
)

// countingNetwork counts the dials of a proxy.
type countingNetwork struct {
	network
	dials atomic.Int64
}

func (n *countingNetwork) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	n.dials.Add(1)
	return n.network.DialContext(ctx, network, address)
}

// The clients behave as nats.go does: they wait 2 s for an INFO, and 2 s before the next attempt.
func TestHangingServerGetsOneConnectionForEachAttempt(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const clients, rounds = 10, 15
		n := &countingNetwork{network: memnet.New()}
		s := startFakeOn(t, n.network, plainInfo, nil)
		s.isSilent.Store(true)
		p := start(t, Config{Servers: s.url, network: n})
		time.Sleep(5 * time.Second)
		n.dials.Store(0)
		for range rounds {
			for range clients {
				c := testenv.MustGet[net.Conn](t)(n.network.DialContext(t.Context(), "tcp", p.Addr().String()))
				time.AfterFunc(2*time.Second, func() { c.Close() })
			}
			time.Sleep(4 * time.Second)
		}
		const want = (clients + 2) * rounds // the proxy has a search of its own, which begins again every 8 s
		if got := n.dials.Load(); got > want {
			t.Errorf("%d connections, want at most %d", got, want)
		}
	})
}

func TestOnlyLastingFailuresSlowTheSearch(t *testing.T) {
	began := time.Unix(100, 0)
	once := failure{}.add(began)
	lasting := once.add(began.Add(quickAttempts))
	for name, tt := range map[string]struct {
		failure failure
		after   time.Duration
		want    search.Pace
	}{
		"none":      {failure{}, 0, search.NormalPace},
		"one":       {once, 5 * time.Second, search.NormalPace},
		"lasting":   {lasting, 5 * time.Second, search.SlowPace},
		"long ago":  {lasting, time.Hour, search.NormalPace},
		"a new one": {lasting.add(began.Add(time.Hour)), time.Hour, search.NormalPace},
	} {
		if got := tt.failure.pace(began.Add(tt.after)); got != tt.want {
			t.Errorf("%s: pace %d, want %d", name, got, tt.want)
		}
	}
}
