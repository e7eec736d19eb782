//go:build slow

package scenarios_test

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/auth"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// listenerEnv makes this binary a subscriber that connects to this URL, in its own process, which can be stopped.
const (
	listenerEnv      = "VIGIL_FIELD_LISTENER"
	listenerCAEnv    = "VIGIL_FIELD_CA"    // file with the broker's CA, for TLS
	listenerBlindEnv = "VIGIL_FIELD_BLIND" // if set, the client has no TCP data of the connection
)

// listenerLine is a line of the subscriber's standard error: a message or an event.
type listenerLine struct {
	Got    int       // number of a message, from 1
	From   time.Time // start of the deaf window
	To     time.Time // end of the deaf window
	At     time.Time // of the event
	Kind   string
	Reason string
}

// beListener runs the process of the subscriber.
func beListener(url string) int {
	fault.ExitWithParent()
	out := json.NewEncoder(os.Stderr)
	var mu sync.Mutex
	tell := func(l listenerLine) {
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(l)
	}
	cfg := subscriber.Config{KeepTrying: true, OnEvent: func(e subscriber.Event) {
		tell(listenerLine{Kind: e.Kind.String(), Reason: e.String(), From: e.DeafFrom, To: e.DeafTo, At: e.At})
	}}
	if os.Getenv(listenerBlindEnv) != "" {
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			return struct{ net.Conn }{c}, err
		}
	}
	var err error
	if ca := os.Getenv(listenerCAEnv); ca != "" {
		cfg.TLS, err = auth.TLS(auth.TLSFiles{CAs: []string{ca}})
	}
	var s *subscriber.Subscriber
	if err == nil {
		s, err = subscriber.Connect(context.Background(), url, cfg)
	}
	if err == nil {
		_, err = s.SubscribeFunc("n", func(m *subscriber.Msg) {
			var n int
			_, _ = fmt.Sscan(string(m.Data), &n)
			tell(listenerLine{Got: n})
		})
	}
	if err == nil {
		err = s.Flush(context.Background())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Println("subscribed")
	<-s.Done()
	return 0
}

// listenerOutput collects the lines of the subscriber.
type listenerOutput struct {
	mu   sync.Mutex
	rest []byte
	all  []listenerLine
}

// Write implements io.Writer.
func (w *listenerOutput) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rest = append(w.rest, p...)
	for {
		text, rest, whole := bytes.Cut(w.rest, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		var l listenerLine
		if json.Unmarshal(text, &l) == nil {
			w.all = append(w.all, l)
		}
		w.rest = rest
	}
}

func (w *listenerOutput) lines() []listenerLine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}

func (w *listenerOutput) events() string {
	var b strings.Builder
	for _, l := range w.lines() {
		if l.Got == 0 {
			fmt.Fprintf(&b, "\t%s\n", l.Reason)
		}
	}
	return b.String()
}

// publishTimes are the times between which the broker received a message.
type publishTimes struct{ from, to time.Time }

// The process of a client is stopped for some seconds, as on a suspended laptop. Whatever happens to the connection
// meanwhile, all missed messages are within the deaf windows that the client reports.
func TestClientIsStopped(t *testing.T) {
	testenv.NeedSignals(t)
	t.Parallel()
	meanwhile := map[string]func(t *testing.T, b *brokertest.Broker){
		"the broker stays":               func(*testing.T, *brokertest.Broker) {},
		"the broker ends the connection": func(t *testing.T, b *brokertest.Broker) { b.Client("").Kill(t) },
		"the broker resets it":           func(t *testing.T, b *brokertest.Broker) { b.Client("").Reset(t) },
		"the connection falls silent":    func(t *testing.T, b *brokertest.Broker) { b.Client("").Crash(t) },
	}
	for what, do := range meanwhile {
		for kind, start := range map[string]func(t *testing.T) (b *brokertest.Broker, env string){
			"vigil":       func(t *testing.T) (*brokertest.Broker, string) { return brokertest.Start(t), "" },
			"nats-server": func(t *testing.T) (*brokertest.Broker, string) { return natstest.Start(t), "" },
			"TLS": func(t *testing.T) (*brokertest.Broker, string) {
				b := brokertest.Start(t, brokertest.Config{TLS: true})
				ca := filepath.Join(t.TempDir(), "ca.pem")
				testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: b.CA().Raw}), 0o600))
				return b, listenerCAEnv + "=" + ca
			},
			"large": func(t *testing.T) (*brokertest.Broker, string) { return brokertest.Start(t), "" },
			"blind": func(t *testing.T) (*brokertest.Broker, string) { return brokertest.Start(t), listenerBlindEnv + "=yes" },
		} {
			t.Run(what+", "+kind, func(t *testing.T) {
				t.Parallel()
				b, env := start(t)
				out := new(listenerOutput)
				started := time.Now()
				p, err := fault.StartProcess(withTimeout(t), fault.Command{Env: []string{listenerEnv + "=" + b.URL(), env}, Stderr: out})
				testenv.Must(t, err)
				t.Cleanup(p.Kill)
				pad := ""
				if kind == "large" {
					pad = strings.Repeat(" ", 30_000) // the client's buffers are soon full
				}
				numbers := []publishTimes{{}} // from 1
				publish := func(d time.Duration) {
					tick := time.NewTicker(10 * time.Millisecond)
					defer tick.Stop()
					for began := time.Now(); time.Since(began) < d; <-tick.C {
						from := time.Now()
						b.Publish(t, "n", fmt.Append(nil, len(numbers), pad))
						numbers = append(numbers, publishTimes{from, time.Now()})
					}
				}
				publish(500 * time.Millisecond)
				testenv.Must(t, p.Freeze())
				publish(time.Second)
				do(t, b)
				publish(3 * time.Second)
				testenv.Must(t, p.Thaw())
				thawed := len(numbers)
				heard := func() bool { // there may be a second deaf window
					publish(time.Second)
					return slices.ContainsFunc(out.lines(), func(l listenerLine) bool { return l.Got > thawed+50 })
				}
				for over := time.Now().Add(patience); !heard(); {
					if time.Now().After(over) {
						t.Fatalf("deaf:\n%s", out.events())
					}
				}
				deaf := awaitReports(t, numbers, out)
				if runtime.GOOS == "linux" && kind != "blind" && kind != "large" {
					deaf.checkNoExcess(t, started)
				}
			})
		}
	}
}

// way is the time that a message needs from the broker to the client's kernel.
const way = 100 * time.Millisecond

// covers reports whether a message may belong to the line's deaf window.
func (l listenerLine) covers(m publishTimes) bool {
	return m.to.Add(way).After(l.From) && m.from.Before(l.To)
}

// deafness has the missed messages up to the last received one, and the reported windows.
type deafness struct {
	missed  []publishTimes
	windows []listenerLine
	events  string
}

func deafnessOf(numbers []publishTimes, out *listenerOutput) deafness {
	d := deafness{events: out.events()}
	got := make(map[int]bool)
	last := 0
	for _, l := range out.lines() {
		got[l.Got], last = true, max(last, l.Got)
		if l.Kind == connection.EventResumed.String() {
			d.windows = append(d.windows, l)
		}
	}
	for n := 1; n <= last; n++ {
		if !got[n] {
			d.missed = append(d.missed, numbers[n])
		}
	}
	return d
}

// awaitReports waits until each missed message is in a deaf window. The event can come after the first new messages.
func awaitReports(t *testing.T, numbers []publishTimes, out *listenerOutput) (d deafness) {
	t.Helper()
	var outside []publishTimes
	areReported := testenv.Poll(func() bool {
		d = deafnessOf(numbers, out)
		outside = slices.Clone(d.missed)
		for _, w := range d.windows {
			outside = slices.DeleteFunc(outside, w.covers)
		}
		return len(outside) == 0
	})
	if !areReported {
		t.Errorf("%d of %d messages missed outside of the reported deaf windows:\n%s", len(outside), len(d.missed), d.events)
	}
	return d
}

// checkNoExcess checks that the windows are not too long. A window lasts from the last answered PING to the PONG for the
// new SUB. So it has received messages at both ends: the kernel of a stopped client still takes them, and a PONG can be late.
func (d deafness) checkNoExcess(t *testing.T, started time.Time) {
	t.Helper()
	for _, w := range d.windows {
		isLong := w.To.Sub(w.From) > heartbeat.Default().Bound()+2*way
		switch {
		case w.To.After(w.From) && w.From.Before(started):
			t.Errorf("a deaf window begins before the client's first PING:\n%s", d.events)
		case w.To.After(w.At):
			t.Errorf("a deaf window ends after its event:\n%s", d.events)
		case isLong && !slices.ContainsFunc(d.missed, w.covers):
			t.Errorf("no message was missed in a long deaf window:\n%s", d.events)
		}
	}
}

// A broker's process is stopped and continues. The clients must not report that the network was cut.
func TestBrokerStandsStill(t *testing.T) {
	t.Parallel()
	for _, spell := range []time.Duration{2500 * time.Millisecond, 5 * time.Second} {
		t.Run(spell.String(), func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			_, heard := connectSubscriber(t, b.URL(), subscriber.Config{})
			_, told := connectPublisher(t, b.URL(), publisher.Config{})
			b.Freeze(t)
			b.AwaitStale(t)
			frozen := time.NewTimer(spell)
			<-frozen.C
			b.Thaw(t)
			for _, events := range []*eventlog.Log{heard, told} {
				if e := events.Next(t, connection.EventResumed); e.CutFromBroker() {
					t.Errorf("it reports that the network was cut:\n%s", events)
				}
			}
		})
	}
}
