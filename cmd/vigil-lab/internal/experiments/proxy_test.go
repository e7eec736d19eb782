//go:build slow

package experiments

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// The text before a run and the results both mention the proxy, if there is one.
func TestProxyIsReported(t *testing.T) {
	for _, mode := range []fault.Mode{fault.Proxied, fault.PacketsDropped} {
		var results []Result
		for _, name := range []string{lab.RedundantName, "vigil", "nats.go"} {
			results = append(results, Result{Broker: lab.NATSServer, Contender: name, Mode: mode})
		}
		var out strings.Builder
		WriteResults(&out, results)
		for _, text := range []string{Incident{Mode: mode}.About(nil), out.String()} {
			if strings.Contains(text, "proxy") != (mode == fault.Proxied) {
				t.Errorf("mode %s:\n%s", mode, text)
			}
		}
	}
}

// The test kit's proxy acknowledges data for a dead server, which therefore looks paused. Vigil's subscriber still
// misses only the messages that it would miss without a proxy: those from before its second line was subscribed.
func TestSecondLineBehindProxy(t *testing.T) {
	t.Parallel()
	brokers := natstest.StartCluster(t, 2)
	var events eventlog.Log
	s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), brokers[0].URL(), subscriber.Config{PausedWait: time.Second, OnEvent: events.Add}))
	defer s.Close()
	received := make(chan string, 1<<16)
	testenv.MustGet[*subscriber.Subscription](t)(s.SubscribeFunc("orders", func(m *subscriber.Msg) { received <- string(m.Data) }))
	testenv.Must(t, s.Flush(t.Context()))

	brokers[0].Crash(t)
	brokers[1].AwaitSubscribers(t, "orders", 1)
	published := 0
	testenv.Eventually(t, "a new connection", func() bool {
		brokers[1].Publish(t, "orders", []byte(strconv.Itoa(published)))
		published++
		return len(events.All(connection.EventResumed)) > 0
	})
	for n := range published {
		if got := testenv.Await(t, "a message", received); got != strconv.Itoa(n) {
			t.Fatalf("received %s, want %d", got, n)
		}
	}
}
