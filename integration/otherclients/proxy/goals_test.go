//go:build slow

package proxy_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

const (
	// goalRuns is the number of runs for a median.
	goalRuns = 3
	// recoveryGoal is the time from a power loss until a client receives again.
	recoveryGoal = 2500 * time.Millisecond
	// recoveryLimit is how long a run waits for that.
	recoveryLimit = 20 * time.Second
	// warmUp lets the proxy and TCP measure the connection before a fault.
	warmUp    = 3 * time.Second
	pauseTime = 4 * time.Second
)

// goal is a value that must not exceed a limit behind the proxy.
type goal struct {
	name  string
	tasks []string
	limit float64
	// measure causes a fault, and returns a value for each client.
	measure func(*testing.T, cluster.Cluster, *partner, []*client) []float64
	format  func(float64) string
}

// TestGoals prints each goal's values for each library, behind the proxy and without it. It needs a quiet machine, and
// takes about 5 minutes. Add -run Goals//proxy to leave out the comparison.
func TestGoals(t *testing.T) {
	testenv.NeedLong(t)
	var table []string
	for _, g := range []goal{
		{"power-loss", nil, recoveryGoal.Seconds(), measureRecovery, formatRecovery},
		{"power-loss-5MBps", []string{"flood"}, recoveryGoal.Seconds(), measureRecoveryInFlood, formatRecovery},
		{"pause-4s", nil, 0, measurePause, func(n float64) string { return fmt.Sprintf("%.0f missed", n) }},
	} {
		t.Run(g.name, func(t *testing.T) {
			t.Run("proxy", func(t *testing.T) { table = append(table, g.run(t, true)...) })
			t.Run("direct", func(t *testing.T) { table = append(table, g.run(t, false)...) })
		})
	}
	t.Logf("the median of %d runs, and each run:\n%s", goalRuns, strings.Join(table, "\n"))
}

// run measures the goal with all libraries side by side, and returns a line for each.
func (g goal) run(t *testing.T, hasProxy bool) (lines []string) {
	values := make(map[string][]float64)
	for i := range goalRuns {
		t.Run(fmt.Sprint(i+1), func(t *testing.T) {
			servers := startCluster(t, false)
			p := startPartner(t, servers)
			var clients []*client
			if hasProxy {
				clients = startClients(t, servers, g.tasks...)
			} else {
				for _, l := range installedLibraries(t) { // they learn the other servers from the first one
					clients = append(clients, startClient(t, l, nil, servers[0].URL(), g.tasks))
				}
			}
			for _, c := range clients {
				c.awaitFlows(t, time.Time{}, feed)
			}
			time.Sleep(warmUp + time.Duration(i)*time.Second/goalRuns) // each fault has another distance from the last PING
			for k, value := range g.measure(t, servers, p, clients) {
				values[clients[k].name] = append(values[clients[k].name], value)
			}
		})
	}
	for _, l := range libraries {
		runs := values[l.name]
		if len(runs) == 0 {
			continue
		}
		var texts []string
		for _, value := range runs {
			texts = append(texts, g.format(value))
		}
		median := slices.Sorted(slices.Values(runs))[len(runs)/2]
		lines = append(lines, fmt.Sprintf("%-34s nats.%-3s %-12s (%s)", t.Name(), l.name, g.format(median), strings.Join(texts, ", ")))
		if hasProxy && median > g.limit {
			t.Errorf("nats.%s: %s, want at most %s", l.name, g.format(median), g.format(g.limit))
		}
	}
	return lines
}

// measureRecovery returns the seconds from a power loss until each client receives a message that was sent after it.
func measureRecovery(t *testing.T, servers cluster.Cluster, p *partner, clients []*client) (seconds []float64) {
	lostAt := time.Now()
	testenv.Must(t, servers[0].Site.Cut(fault.Both))
	lastBefore := p.last(feed).n
	testenv.Must(t, servers[0].Site.Vanish())
	for _, c := range clients {
		c.await(t, "the feed", func() bool { return c.last(feed).n > lastBefore || time.Since(lostAt) > recoveryLimit })
		took, all := recoveryLimit, c.messages(feed)
		if i := slices.IndexFunc(all, func(m message) bool { return m.n > lastBefore }); i >= 0 {
			took = all[i].at.Sub(lostAt)
		}
		seconds = append(seconds, took.Seconds())
	}
	return seconds
}

// measureRecoveryInFlood first checks that the clients really publish about 5 MB a second each.
func measureRecoveryInFlood(t *testing.T, servers cluster.Cluster, p *partner, clients []*client) []float64 {
	var bytes atomic.Int64
	began := time.Now()
	sub, err := p.nc.Subscribe("flood", func(m *nats.Msg) { bytes.Add(int64(len(m.Data))) })
	testenv.Must(t, err)
	time.Sleep(time.Second) // the length of the measurement
	testenv.Must(t, sub.Unsubscribe())
	if rate := float64(bytes.Load()) / time.Since(began).Seconds() / float64(len(clients)); rate < 4e6 {
		t.Errorf("each client publishes only %.1f MB a second; is the machine busy?", rate/1e6)
	}
	return measureRecovery(t, servers, p, clients)
}

func formatRecovery(seconds float64) string {
	if seconds >= recoveryLimit.Seconds() {
		return "not in " + recoveryLimit.String()
	}
	return fmt.Sprintf("%.2f s", seconds)
}

// measurePause returns how many messages each client misses because its server pauses.
func measurePause(t *testing.T, servers cluster.Cluster, p *partner, clients []*client) (counts []float64) {
	testenv.Must(t, servers[0].Process.Pause(pauseTime))
	end := time.Now().Add(warmUp) // the proxy might still close the connection after the pause
	for _, c := range clients {
		c.awaitFlows(t, end, feed)
		c.checkOrder(t, feed)
		counts = append(counts, float64(len(missed(p.messages(feed), c.messages(feed)))))
	}
	return counts
}
