//go:build slow

package conformance

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
)

// counted returns the metrics that only Vigil has, by name and label.
func (m monitorClient) counted() map[string]int {
	m.t.Helper()
	_, text := m.get("/metrics")
	all := make(map[string]int)
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); strings.HasPrefix(name, "vigil_") {
			n, err := strconv.Atoi(value)
			testenv.Must(m.t, err)
			all[name] = n
		}
	}
	return all
}

// grown waits until a counter has increased by n. It fails if any counter decreases.
func (m monitorClient) grown(before map[string]int, name string, n int) {
	m.t.Helper()
	testenv.Eventually(m.t, fmt.Sprint(name, " ", n), func() bool {
		now := m.counted()
		for name, was := range before {
			if strings.Contains(name, "_total") && now[name] < was {
				m.t.Errorf("%s went from %d back to %d", name, was, now[name])
			}
		}
		maps.Copy(before, now)
		return now[name] >= n
	})
}

// The counters for alerts exist from the start with 0, and never decrease.
func TestCountersForAlerts(t *testing.T) {
	t.Parallel()
	b, m := startMonitored(t, broker.Config{})
	counts := m.counted()
	for name, n := range counts {
		if isCounter := !strings.HasPrefix(name, "vigil_broker_build_info"); isCounter && n != 0 {
			t.Errorf("%s begins at %d", name, n)
		}
	}
	pub := dialRaw(t, b.Addr().String())
	pub.expectInfo("greeting", "{}")
	pub.write("CONNECT " + quiet + "\r\nPUB nowhere 2\r\nhi\r\nPUB nowhere answer 2\r\nhi\r\nSUB here 1\r\nPUB here 2\r\nhi\r\n")
	m.grown(counts, "vigil_broker_messages_sent_total", 1)
	m.grown(counts, "vigil_broker_messages_to_nobody_total", 2)
	m.grown(counts, "vigil_broker_messages_received_total", 3)
	if counts["vigil_broker_messages_to_nobody_total"] != 2 || counts["vigil_broker_messages_received_total"] != 3 {
		t.Errorf("%v", counts)
	}
	// The short PING interval is only for the next client. It does not answer PINGs.
	testenv.Must(t, b.Reload(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, PingInterval: 100 * time.Millisecond}))
	dialRaw(t, b.Addr().String()).write("CONNECT " + quiet + "\r\n")
	m.grown(counts, "vigil_broker_clients_suspected_total", 1)
	m.grown(counts, `vigil_broker_clients_ended_total{reason="stale"}`, 1)
}

func TestCountersOfSlowClients(t *testing.T) {
	t.Parallel()
	b, m := startMonitored(t, broker.Config{MaxPending: 1 << 20})
	counts := m.counted()
	slow, fast := dialRaw(t, b.Addr().String()), dialNATS(t, b)
	slow.expectInfo("greeting", "{}")
	slow.write("CONNECT " + quiet + "\r\nSUB much 1\r\n")
	testenv.Eventually(t, "subscribed", func() bool { return m.varz().Subscriptions == 1 })
	for range 20 {
		testenv.Must(t, fast.Publish("much", make([]byte, 1<<20)))
	}
	testenv.Must(t, fast.Flush())
	m.grown(counts, `vigil_broker_clients_ended_total{reason="slow"}`, 1)
	fast.Close()
	m.grown(counts, `vigil_broker_clients_ended_total{reason="left"}`, 1)
	m.grown(counts, "vigil_broker_messages_received_total", 20)
	if counts["vigil_broker_clients"] != 0 {
		t.Errorf("%v", counts)
	}
}
