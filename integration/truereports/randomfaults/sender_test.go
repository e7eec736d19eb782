//go:build slow

package randomfaults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// sender is a publisher under test. It records its calls and events, and what each server has delivered.
type sender struct {
	// Fixed after construction.
	run     *run
	kind    clientKind
	subject string
	publish func(payload []byte) error
	status  func() connection.Status

	mu   sync.Mutex
	seen publication // guarded by mu
}

// newSender subscribes on the host of each server, and connects to server 0.
func newSender(r *run, kind clientKind) *sender {
	s := &sender{run: r, kind: kind, subject: "from." + strings.ReplaceAll(string(kind), " ", "-")}
	s.seen = publication{kind: kind, arrivals: make([][]arrival, cluster.Size)}
	for i, server := range r.servers {
		_, err := server.Local.Subscribe(s.subject, func(m *nats.Msg) { s.addArrival(i, m.Data) })
		testenv.Must(r.t, err)
	}
	url := r.servers[0].URL()
	if kind == guardedPublisher {
		nc := connectNATS(r.t, kind, url, r.tls, s.handleEvent)
		r.t.Cleanup(nc.Close)
		s.publish = func(payload []byte) error { return nc.Publish(s.subject, payload) }
		s.status = func() connection.Status { return guard.Status(nc) }
		return s
	}
	pub, err := publisher.Connect(r.t.Context(), url, publisher.Config{Name: string(kind), TLS: r.tls, OnEvent: s.handleEvent})
	testenv.Must(r.t, err)
	r.t.Cleanup(func() { pub.Close() })
	s.publish = func(payload []byte) error { return pub.Publish(r.t.Context(), s.subject, payload) }
	s.status = pub.Status
	return s
}

func (s *sender) update(change func(*publication)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.seen)
}

func (s *sender) snapshot() publication {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.seen
	p.arrivals = slices.Clone(p.arrivals) // the inner slices only grow
	return p
}

func (s *sender) addArrival(server int, payload []byte) {
	n, err := strconv.Atoi(string(payload))
	s.update(func(p *publication) {
		if err != nil || n < 0 || n >= len(p.sent) {
			p.problem = fmt.Sprintf("server %d has delivered %q, which was not published", server, payload)
			return
		}
		p.arrivals[server] = append(p.arrivals[server], arrival{n, s.run.now()})
	})
}

func (s *sender) handleEvent(e connection.Event) {
	s.run.logf("%s: %v", s.kind, e)
	if e.Kind != connection.EventResumed {
		return
	}
	r := resume{at: e.At.Sub(s.run.start), to: s.run.serverAt(e.Server), unconfirmed: int(e.Unconfirmed.Messages)}
	r.from = r.to
	if e.Loss != nil {
		r.from = s.run.serverAt(e.Loss.Server)
	}
	s.update(func(p *publication) { p.resumes = append(p.resumes, r) })
}

// sendUntilDone publishes with the pauses of the schedule's load, until ctx ends.
func (s *sender) sendUntilDone(ctx context.Context) {
	random := rand.New(rand.NewPCG(s.run.seed, 3))
	for n := 0; fault.Wait(ctx, s.run.load.waitBefore(n, random)) == nil; n++ {
		s.sendNext()
	}
}

// sendNext publishes the next number, and returns it.
func (s *sender) sendNext() (n int) {
	s.update(func(p *publication) {
		n = len(p.sent)
		p.sent = append(p.sent, attempt{at: s.run.now()})
	})
	err := s.publish([]byte(strconv.Itoa(n)))
	if err != nil {
		s.run.logf("%s: message %d: %v", s.kind, n, err)
		s.update(func(p *publication) { p.sent[n].hasFailed = true })
	}
	return n
}

// countUnobserved is called when a server that has started again has its subscriptions. The sender may have connected
// before them. The server's own count then shows how many of its messages had no subscriber.
func (s *sender) countUnobserved(server int, started time.Duration) {
	observed := 0
	for _, a := range s.snapshot().arrivals[server] {
		if a.at >= started {
			observed++
		}
	}
	read := int(s.run.servers[server].State().Published[string(s.kind)])
	if read > observed {
		s.run.logf("%s: server %d has read %d messages, and delivered %d", s.kind, server, read, observed)
		s.update(func(p *publication) { p.unobserved = append(p.unobserved, excuse{s.run.now(), read - observed}) })
	}
}

// awaitRecovery waits until a new message of the load has arrived at all servers, and the sender is connected.
func (s *sender) awaitRecovery() {
	next := len(s.snapshot().sent)
	isNew := func(a arrival) bool { return a.number >= next }
	hasRecovered := becomesTrue(func() bool {
		for _, arrivals := range s.snapshot().arrivals {
			if !slices.ContainsFunc(arrivals, isNew) {
				return false
			}
		}
		return s.status().State == connection.StateConnected
	})
	if !hasRecovered {
		s.update(func(p *publication) { p.problem = "is not connected, or does not reach all servers" })
	}
}

// finish waits until a last message has arrived at all servers. Earlier ones have then arrived, or are lost.
func (s *sender) finish() publication {
	last := s.sendNext()
	for server := range s.run.servers {
		hasArrived := func() bool {
			_, ok := s.snapshot().arrivalAt(server, last)
			return ok
		}
		if !becomesTrue(hasArrived) {
			s.update(func(p *publication) { p.problem = fmt.Sprintf("the last message has not reached server %d", server) })
			break
		}
	}
	return s.snapshot()
}
