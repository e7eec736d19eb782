package health_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/health"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// page is the HTTP server of a program, as a monitoring system uses it.
type page struct {
	t   testing.TB
	url string
}

// serve starts an HTTP server with the handler for these clients.
func serve(t testing.TB, clients ...connection.Reporter) page {
	s := httptest.NewServer(health.Handler(clients...))
	t.Cleanup(s.Close)
	return page{t, s.URL + "/nats/"}
}

// get requests a path and returns the status and the body.
func (p page) get(path string) (int, string) {
	p.t.Helper()
	answer, err := http.Get(p.url + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}

// value returns a metric. series is its name and labels, as in the response.
func (p page) value(series string) float64 {
	p.t.Helper()
	_, text := p.get("metrics")
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "vigil_client_"+series+" "); ok {
			n, err := strconv.ParseFloat(value, 64)
			if err != nil {
				p.t.Fatal(err)
			}
			return n
		}
	}
	p.t.Fatalf("there is no %s:\n%s", series, text)
	return 0
}

// response is the part of a health check's response that the tests use.
type response struct {
	Status  string
	Clients []struct {
		Client, State, Cause, Reason, Attempt string
		Deaf                                  bool
		DeafSince                             time.Time `json:"deaf_since"`
		GaveUp                                string    `json:"gave_up"`
	}
}

func (p page) check(path string, status int) (a response) {
	p.t.Helper()
	var text string
	p.await(path+" answers "+strconv.Itoa(status), func() bool {
		var got int
		got, text = p.get(path)
		return got == status
	})
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		p.t.Fatalf("%v: %s", err, text)
	}
	return a
}

// await waits until holds returns true. On a busy machine a client may suspect its broker for a moment.
func (p page) await(what string, holds func() bool) {
	p.t.Helper()
	if !testenv.Poll(holds) {
		_, ready := p.get("readyz")
		p.t.Fatalf("not so: %s; readyz says %s", what, ready)
	}
}

// watchCounters reads all counters until stop is called. It fails the test if one decreases.
func (p page) watchCounters() (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		highest := make(map[string]float64)
		for {
			select {
			case <-done:
				return
			case <-time.After(2 * time.Millisecond): // leaves CPU time for the clients
			}
			_, text := p.get("metrics")
			for line := range strings.Lines(text) {
				series, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
				name, _, _ := strings.Cut(series, "{")
				if !strings.HasSuffix(name, "_total") {
					continue
				}
				n, err := strconv.ParseFloat(value, 64)
				if err != nil || n < highest[series] {
					p.t.Errorf("%s: after %v (%v)", line, highest[series], err)
				}
				highest[series] = n
			}
		}
	}()
	return func() { close(done); <-ended }
}

const password = "s3cret"

// A broker vanishes without closing its connections, and restarts. All three clients report it in the
// same way.
func TestBrokerVanishes(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{User: "ann", Password: password})
	url := strings.Replace(b.URL(), "://", "://ann:"+password+"@", 1)
	soon := heartbeat.Within(500 * time.Millisecond)
	events := new(eventlog.Log)
	var log bytes.Buffer
	var mu sync.Mutex // of log
	logger := slog.New(slog.NewJSONHandler(writer(func(line []byte) { mu.Lock(); defer mu.Unlock(); log.Write(line) }), nil))

	sub, err := subscriber.Connect(t.Context(), url, subscriber.Config{Heartbeat: soon, OnEvent: events.Add, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	pub, err := publisher.Connect(t.Context(), url, publisher.Config{Name: `a"b`, Heartbeat: soon, OnEvent: events.Add, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	defer pub.Close()
	nc, err := nats.Connect(url, nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond),
		guard.Option(guard.Config{Heartbeat: soon, OnEvent: events.Add, Logger: logger}))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	events.Nth(t, connection.EventConnected, 3)

	p := serve(t, sub, pub, guard.Client(nc))
	defer p.watchCounters()()
	for _, path := range []string{"readyz", "livez"} {
		if a := p.check(path, http.StatusOK); a.Status != "ok" || len(a.Clients) != 3 {
			t.Errorf("%s: %+v", path, a)
		}
	}
	if err := pub.Publish(t.Context(), "orders.new", nil); err != nil {
		t.Fatal(err)
	}

	b.Crash(t)
	vanished := time.Now()
	events.Nth(t, connection.EventLost, 3)
	series := []string{`{client="subscriber",name=""}`, `{client="publisher",name="a\"b"}`, `{client="guard",name=""}`}
	// On a busy machine, one of these losses may be older than the crash, and that client has read a late PONG since.
	for _, labels := range series {
		p.await(labels+" has lost its connection", func() bool { return p.value("connected"+labels) == 0 })
	}
	if a := p.check("livez", http.StatusOK); a.Status != "ok" {
		t.Errorf("livez would restart a program because the broker is down: %+v", a)
	}
	a := p.check("readyz", http.StatusServiceUnavailable)
	for _, c := range a.Clients {
		if !c.Deaf || c.State != "reconnecting" || c.Cause == "" || c.Reason == "" || c.DeafSince.After(vanished.Add(time.Second)) {
			t.Errorf("%+v", c)
		}
	}
	for i, labels := range series {
		if p.value("deaf_seconds_total"+labels) == 0 || p.value("deaf_for_seconds"+labels) == 0 || p.value("connected"+labels) != 0 {
			t.Errorf("%s: does not show that it is deaf", labels)
		}
		if got := p.value("losses_total" + strings.TrimSuffix(labels, "}") + `,cause="` + a.Clients[i].Cause + `"}`); got == 0 {
			t.Errorf("%s: no loss for its cause", labels)
		}
		lostServer := "lost_server_info" + strings.TrimSuffix(labels, "}") + `,cause="` + a.Clients[i].Cause + `",server="` + b.URL() + `"}`
		if p.value(lostServer) != 1 {
			t.Errorf("%s: its server is not named", labels)
		}
	}

	b.Restart(t)
	events.Nth(t, connection.EventResumed, 3)
	p.check("readyz", http.StatusOK)
	for _, labels := range series {
		p.await(labels+" is connected again", func() bool {
			return p.value("deaf_for_seconds"+labels) == 0 && p.value("connected"+labels) == 1 && p.value("reconnects_total"+labels) > 0
		})
	}
	mu.Lock()
	defer mu.Unlock()
	_, ready := p.get("readyz")
	_, metrics := p.get("metrics")
	if text := log.String() + ready + metrics; strings.Contains(text, password) {
		t.Errorf("the password is shown:\n%s", text)
	}
	checkLog(t, log.String())
}

// writer is a function that implements io.Writer.
type writer func([]byte)

func (w writer) Write(line []byte) (int, error) { w(line); return len(line), nil }

// checkLog checks the log records of the three clients: a loss is a warning with its cause, and the
// reconnect has level INFO and the duration.
func checkLog(t *testing.T, log string) {
	t.Helper()
	lost, resumed := make(map[string]bool), make(map[string]bool)
	for line := range strings.Lines(log) {
		var r struct {
			Level, Client, Event, Server, Cause string
			Unconfirmed                         *int
			Bytes                               int       `json:"unconfirmed_bytes"`
			DeafFrom                            time.Time `json:"deaf_from"`
			DeafFor                             int64     `json:"deaf_for"`
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		switch r.Event {
		case "lost":
			lost[r.Client] = r.Level == "WARN" && r.Cause != "" && r.Server != "" && (r.Unconfirmed != nil || r.Bytes > 0)
		case "resumed":
			resumed[r.Client] = r.Level == "INFO" && !r.DeafFrom.IsZero() && r.DeafFor > 0
		}
	}
	for _, client := range []string{"subscriber", "publisher", "guard"} {
		if !lost[client] || !resumed[client] {
			t.Errorf("%s: lost %v, resumed %v:\n%s", client, lost[client], resumed[client], log)
		}
	}
}

// livez fails only for a client that has stopped reconnecting by itself, not for one that the program
// has closed.
func TestGaveUp(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	events := new(eventlog.Log)
	connect := func(cfg subscriber.Config) *subscriber.Subscriber {
		cfg.Heartbeat, cfg.AttemptTimeout = heartbeat.Relaxed(), testenv.Patience
		sub, err := subscriber.Connect(t.Context(), b.URL(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { sub.Close() })
		return sub
	}
	closed := connect(subscriber.Config{})
	closed.Close()
	p := serve(t, closed)
	p.check("livez", http.StatusOK)
	p.check("readyz", http.StatusServiceUnavailable)

	p = serve(t, connect(subscriber.Config{GiveUpAfter: time.Millisecond, OnEvent: events.Add}))
	b.Kill(t)
	events.Nth(t, connection.EventClosed, 1)
	if a := p.check("livez", http.StatusServiceUnavailable); a.Status != "gave up" || a.Clients[0].GaveUp == "" {
		t.Errorf("%+v", a)
	}
}

// Before the first connection a client is deaf, and reports why connecting fails.
func TestNoBrokerYet(t *testing.T) {
	t.Parallel()
	events := new(eventlog.Log)
	refuses := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no server") }
	sub, err := subscriber.Connect(t.Context(), "broker", subscriber.Config{NoWait: true, Dial: refuses, OnEvent: events.Add})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	events.Nth(t, connection.EventRetrying, 2)
	p := serve(t, sub)
	p.check("livez", http.StatusOK)
	if c := p.check("readyz", http.StatusServiceUnavailable).Clients[0]; c.DeafSince.IsZero() || !strings.Contains(c.Attempt, "no server") {
		t.Errorf("%+v", c)
	}
}

func TestPaths(t *testing.T) {
	t.Parallel()
	p := serve(t)
	for path, want := range map[string]int{"readyz": 200, "livez": 200, "metrics": 200, "metric": 404, "": 404} {
		if status, text := p.get(path); status != want {
			t.Errorf("%s: %d, want %d: %s", path, status, want, text)
		}
	}
	answer, err := http.Post(p.url+"readyz", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("POST: %s", answer.Status)
	}
}
