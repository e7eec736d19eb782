//go:build slow

package conformance

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

const latencyConf = `
accounts {
	A: {
		users: [ {user: a, password: a} ]
		exports: [
			{service: "all.*", latency: results}
			{service: slow, latency: {sampling: 100%, subject: results}, response_threshold: "20ms"}
			{service: traced, latency: {sampling: headers, subject: results}}
			{service: many, response_type: stream, response_threshold: "1h"}
		]
	}
	B: {
		users: [ {user: b, password: b} ]
		imports: [
			{service: {account: A, subject: "all.*"}}, {service: {account: A, subject: slow}}
			{service: {account: A, subject: traced}, share: true}, {service: {account: A, subject: many}}
		]
	}
}`

// latencyClients are a service and its client in two accounts of latencyConf.
type latencyClients struct {
	t                *testing.T
	service, client  *nats.Conn
	requests         chan *nats.Msg
	results, replies *nats.Subscription
}

func connectLatencyClients(t *testing.T, r *rival) *latencyClients {
	connect := func(user string) *nats.Conn {
		nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo(user, user))
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	c := &latencyClients{t: t, service: connect("a"), client: connect("b"), requests: make(chan *nats.Msg, 1)}
	for _, subject := range []string{"all.served", "slow", "traced", "many"} {
		_, err := c.service.ChanSubscribe(subject, c.requests)
		testenv.Must(t, err)
	}
	var err error
	c.results, err = c.service.SubscribeSync("results")
	testenv.Must(t, err)
	c.replies, err = c.client.SubscribeSync("reply")
	testenv.Must(t, err)
	c.flush()
	return c
}

func (c *latencyClients) flush() {
	testenv.Must(c.t, c.service.FlushTimeout(patience))
	testenv.Must(c.t, c.client.FlushTimeout(patience))
}

// request sends a request, and returns it as the service gets it.
func (c *latencyClients) request(subject string, header nats.Header) *nats.Msg {
	testenv.Must(c.t, c.client.PublishMsg(&nats.Msg{Subject: subject, Reply: "reply", Header: header}))
	testenv.Must(c.t, c.client.FlushTimeout(patience))
	c.flush()
	if len(c.requests) == 0 {
		c.t.Fatalf("the request to %s has not arrived", subject)
	}
	return <-c.requests
}

// respond sends replies, and returns how many have arrived.
func (c *latencyClients) respond(request *nats.Msg, replies ...string) (arrived int) {
	for _, text := range replies {
		testenv.Must(c.t, request.Respond([]byte(text)))
	}
	c.flush()
	for n, _, _ := c.replies.Pending(); arrived < n; arrived++ {
		_, err := c.replies.NextMsg(patience)
		testenv.Must(c.t, err)
	}
	return arrived
}

// result describes the next result of a measurement, without the values that differ between runs.
func (c *latencyClients) result() string {
	m, err := c.results.NextMsg(patience)
	testenv.Must(c.t, err)
	var result struct {
		Type, Description    string
		Status               int
		Requestor, Responder map[string]any
		Header               nats.Header
		Total                int64
	}
	testenv.Must(c.t, json.Unmarshal(m.Data, &result))
	return fmt.Sprintln(result.Type, result.Status, result.Description, result.Header, result.Total > 0,
		describeClient(result.Requestor), describeClient(result.Responder))
}

func describeClient(fields map[string]any) string {
	return fmt.Sprint(slices.Sorted(maps.Keys(fields)), fields["acc"], fields["user"], fields["kind"])
}

// Both brokers measure the same requests, and drop the same replies.
func TestServiceLatency(t *testing.T) {
	t.Parallel()
	var said [2][]string
	for i, r := range []*rival{startStockWith(t, latencyConf), startVigilWith(t, latencyConf)} {
		note := func(what ...any) { said[i] = append(said[i], fmt.Sprintln(what...)) }
		c := connectLatencyClients(t, r)
		note("two replies", c.respond(c.request("all.served", nil), "1", "2"), c.result())
		note("an empty reply is the last", c.respond(c.request("many", nil), "1", "2", "", "3"))
		testenv.Must(t, c.client.Publish("all.other", nil))
		note("no reply subject", c.result())
		testenv.Must(t, c.client.PublishRequest("all.other", "other", nil))
		note("no service", c.result())
		late := c.request("slow", nil)
		note("too late", c.result(), c.respond(late, "1"))

		// The last header is sampled, so a wrong result for an earlier one is noticed.
		for _, line := range []string{
			"Uber-Trace-Id a:b:0:0", "Uber-Trace-Id a:b:0", "X-B3-Sampled 0", "B3 0", "B3 a-b-0", "traceparent 00-a-b-00", "traceparent 00-a-b-1", "Other 1",
			"uber-trace-id a:b:0:1", "X-B3-Sampled 1", "X-B3-TraceId a", "B3 a-b", "B3 a-b-1-c", "traceparent 00-a-b-01",
		} {
			key, value, _ := strings.Cut(line, " ")
			request := c.request("traced", nats.Header{key: {value}, "tracestate": {"x"}, "Uberctx-Y": {"y"}})
			var info map[string]any
			testenv.Must(t, json.Unmarshal([]byte(request.Header.Get("Nats-Request-Info")), &info))
			note(line, describeClient(info), c.respond(request, "1"))
		}
		for range 6 {
			note(c.result())
		}

		unwanted := c.request("all.served", nil)
		testenv.Must(t, c.replies.Unsubscribe())
		c.flush()
		testenv.Must(t, unwanted.Respond(nil))
		note("the client has unsubscribed", c.result())
		c.request("all.served", nil) // is open at the shutdown
	}
	for n := range said[0] {
		if said[0][n] != said[1][n] {
			t.Errorf("nats-server: %sVigil: %s", said[0][n], said[1][n])
		}
	}
}

// If open requests take too much memory, further ones are answered, but not measured.
func TestTrackedRequestsAreLimited(t *testing.T) {
	t.Parallel()
	c := connectLatencyClients(t, startVigilWith(t, latencyConf))
	var open []*nats.Msg
	for range 34 {
		request := c.request("traced", nats.Header{"B3": {"1"}, "Other": {strings.Repeat("x", 1_000_000)}})
		request.Header = nil
		open = append(open, request)
	}
	if n := c.respond(open[33], "1", "2"); n != 2 {
		t.Errorf("%d replies to a request above the limit, want 2, because it is not tracked", n)
	}
	c.respond(open[0], "1")
	if n := c.respond(c.request("all.served", nil), "1", "2"); n != 1 {
		t.Errorf("%d replies after a request has ended, want 1", n)
	}
}
