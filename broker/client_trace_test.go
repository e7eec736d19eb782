package broker_test

import (
	"encoding/json"
	"testing"

	"github.com/nats-io/nats.go"
)

// Both brokers answer a traced message in the same way.
func TestTrace(t *testing.T) {
	t.Parallel()
	const conf = `mappings: {"old.*": "orders.$1"}`
	for _, c := range []struct {
		name, subject, only string
	}{
		{"delivered", "orders.new", ""},
		{"traced only", "orders.new", "true"},
		{"to a queue group", "jobs", "0"},
		{"without subscribers", "nobody", "1"},
		{"mapped", "old.new", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var said [2][]any
			for i, r := range []*rival{startStockWith(t, conf), startVigilWith(t, conf)} {
				nc, err := connectNATS("nats://"+r.addr, nats.Name("tracer"))
				check(t, err)
				defer nc.Close()
				worker, err := connectNATS("nats://"+r.addr, nats.Name("worker"))
				check(t, err)
				defer worker.Close()
				orders, err := worker.SubscribeSync("orders.*")
				check(t, err)
				_, err = worker.QueueSubscribeSync("jobs", "workers")
				check(t, err)
				check(t, worker.Flush())
				trace, err := nc.SubscribeSync("trace")
				check(t, err)
				m := nats.NewMsg(c.subject)
				m.Data = []byte("hello")
				m.Header.Set("Nats-Trace-Dest", "trace")
				if c.only != "" {
					m.Header.Set("Nats-Trace-Only", c.only)
				}
				check(t, nc.PublishMsg(m))
				answer, err := trace.NextMsg(patience)
				check(t, err)
				var event struct {
					Request any
					Events  []map[string]any
				}
				check(t, json.Unmarshal(answer.Data, &event))
				for _, e := range event.Events {
					delete(e, "ts")
					delete(e, "cid")
				}
				check(t, nc.Publish("orders.last", nil))
				first, err := orders.NextMsg(patience)
				check(t, err)
				said[i] = []any{event.Request, event.Events, first.Subject}
			}
			if diff := difference("", said[0], said[1], true); diff != "" {
				t.Errorf("%s\nnats-server: %v\nVigil: %v", diff, said[0], said[1])
			}
		})
	}
}
