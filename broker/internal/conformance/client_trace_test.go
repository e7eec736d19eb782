//go:build slow

package conformance

import (
	"encoding/json"
	"testing"
	"vigil/internal/testenv"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv/natsclient"
)

// Both brokers answer a traced message in the same way.
func TestTrace(t *testing.T) {
	t.Parallel()
	const conf = `mappings: {"old.*": "orders.$1", "orders.same": "orders.same",
		"orders.rest": [{destination: "other", weight: 0}], "orders.lost": [{destination: "orders.lost", weight: 0}]}`
	for _, c := range []struct {
		name, subject, only string
	}{
		{"delivered", "orders.new", ""},
		{"traced only", "orders.new", "true"},
		{"to a queue group", "jobs", "0"},
		{"without subscribers", "nobody", "1"},
		{"mapped", "old.new", ""},
		{"mapped to itself", "orders.same", ""},
		{"kept by a weighted mapping", "orders.rest", "true"},
		{"dropped by a weighted mapping", "orders.lost", "true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var said [2][]any
			for i, r := range []*rival{startStockWith(t, conf), startVigilWith(t, conf)} {
				nc, err := natsclient.Connect("nats://"+r.addr, nats.Name("tracer"))
				testenv.Must(t, err)
				defer nc.Close()
				worker, err := natsclient.Connect("nats://"+r.addr, nats.Name("worker"))
				testenv.Must(t, err)
				defer worker.Close()
				orders, err := worker.SubscribeSync("orders.*")
				testenv.Must(t, err)
				_, err = worker.QueueSubscribeSync("jobs", "workers")
				testenv.Must(t, err)
				testenv.Must(t, worker.Flush())
				trace, err := nc.SubscribeSync("trace")
				testenv.Must(t, err)
				m := nats.NewMsg(c.subject)
				m.Data = []byte("hello")
				m.Header.Set("Nats-Trace-Dest", "trace")
				if c.only != "" {
					m.Header.Set("Nats-Trace-Only", c.only)
				}
				testenv.Must(t, nc.PublishMsg(m))
				answer, err := trace.NextMsg(patience)
				testenv.Must(t, err)
				var event struct {
					Request any
					Events  []map[string]any
				}
				testenv.Must(t, json.Unmarshal(answer.Data, &event))
				for _, e := range event.Events {
					delete(e, "ts")
					delete(e, "cid")
				}
				testenv.Must(t, nc.Publish("orders.last", nil))
				first, err := orders.NextMsg(patience)
				testenv.Must(t, err)
				said[i] = []any{event.Request, event.Events, first.Subject}
			}
			if diff := difference("", said[0], said[1], true); diff != "" {
				t.Errorf("%s\nnats-server: %v\nVigil: %v", diff, said[0], said[1])
			}
		})
	}
}
