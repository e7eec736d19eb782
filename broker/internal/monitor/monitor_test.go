package monitor

import (
	"encoding/json"
	"fmt"
	"net/url"
	"testing"
	"time"
)

func TestUptime(t *testing.T) {
	const day = 24 * time.Hour
	for d, want := range map[time.Duration]string{
		-time.Second:                 "0s",
		0:                            "0s",
		999 * time.Millisecond:       "0s",
		59 * time.Second:             "59s",
		time.Minute:                  "1m0s",
		time.Hour + 2*time.Second:    "1h0m2s",
		day:                          "1d0h0m0s",
		366*day + 61*time.Second:     "1y1d0h1m1s",
		400*day + 3*time.Hour + 1000: "1y35d3h0m0s",
	} {
		if got := Uptime(d); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}

func TestPage(t *testing.T) {
	const huge = int(^uint(0) >> 1)
	for _, c := range [][5]int{ // n, offset, limit, from, to
		{10, 0, 5, 0, 5}, {10, 8, 5, 8, 10}, {10, 10, 5, 10, 10}, {10, 11, 5, 10, 10},
		{10, huge, huge, 10, 10}, {10, 1, huge, 1, 10}, {10, -huge - 1, 3, 0, 3}, {10, 3, -1, 3, 3}, {0, 0, 1, 0, 0},
	} {
		if from, to := Page(c[0], c[1], c[2]); from != c[3] || to != c[4] {
			t.Errorf("%v: %d to %d", c, from, to)
		}
	}
}

// patient is a Source with problems.
type patient struct {
	Source
	clients, streams string
	down             bool
	operators        string
	leaves           []Leaf
}

func (p patient) OperatorProblem() string       { return p.operators }
func (p patient) Leaves() []Leaf                { return p.leaves }
func (p patient) Unhealthy() string             { return p.clients }
func (p patient) StreamProblem() (string, bool) { return p.streams, p.down }

// The statuses, and which option leaves out which check, are nats-server's.
func TestHealth(t *testing.T) {
	full, broken := patient{streams: "full"}, patient{streams: "broken", down: true}
	expired, connected := patient{operators: "expired"}, patient{leaves: []Leaf{{Conn: new(Conn)}}}
	cutOff := patient{leaves: []Leaf{{Conn: new(Conn)}, {Account: "A", Problem: "refused"}, {Account: "B", Problem: "stale"}}}
	for _, c := range []struct {
		source      patient
		query, want string
	}{
		{patient{}, "", `200 {"status":"ok"}`},
		{patient{}, "details=true", `200 {"status":"ok"}`},
		{patient{clients: "closing", streams: "full"}, "", `500 {"status":"error","error":"not accepting connections: closing"}`},
		{expired, "leaf-remotes-connected=true", `200 {"status":"ok"}`},
		{expired, "operators-valid=true&js-server-only=true", `503 {"status":"unavailable","error":"expired"}`},
		{connected, "leaf-remotes-connected=true", `200 {"status":"ok"}`},
		{cutOff, "operators-valid=true", `200 {"status":"ok"}`},
		{cutOff, "leaf-remotes-connected=true&js-server-only=true", `503 {"status":"unavailable","error":"account A is not connected to its hub: refused"}`},
		{cutOff, "leaf-remotes-connected=true&details=true", `503 {"status":"error","errors":[` +
			`{"type":"CONNECTION","error":"account A is not connected to its hub: refused"},` +
			`{"type":"CONNECTION","error":"account B is not connected to its hub: stale"}]}`},
		{full, "", `503 {"status":"unavailable","error":"JetStream: full"}`},
		{full, "details=true", `503 {"status":"error","errors":[{"type":"JETSTREAM","error":"JetStream: full"}]}`},
		{full, "js-enabled-only=true", `200 {"status":"ok"}`},
		{full, "js-enabled=true", `200 {"status":"ok"}`},
		{full, "js-server-only=true", `200 {"status":"ok"}`},
		{broken, "js-enabled-only=true", `503 {"status":"unavailable","error":"JetStream: broken"}`},
		{broken, "js-server-only=true", `200 {"status":"ok"}`},
	} {
		q, err := url.ParseQuery(c.query)
		if err != nil {
			t.Fatal(err)
		}
		status, answer, err := New(Server{}, c.source).healthz(q)
		text, _ := json.Marshal(answer)
		if got := fmt.Sprint(status, " ", string(text)); got != c.want || err != nil {
			t.Errorf("%+v?%s: %s, %v; want %s", c.source, c.query, got, err, c.want)
		}
	}
}
