//go:build slow

package takeback_test

import (
	"context"
	"encoding/json"
	"net/rpc"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// scene has a client that publishes numbers, and two servers. They are no cluster, so that no route can lose or delay a message.
type scene struct {
	t             *testing.T
	first, second *cluster.Server // the client begins at the first one
	client        *rpc.Client
	interval      time.Duration // between two messages
	sent          int

	mu         sync.Mutex
	received   []int // guarded by mu; at both servers, in the order of arrival
	isAtSecond bool  // guarded by mu; the second server has received a message
}

func newScene(t *testing.T, kind clientKind, congestionControl string) *scene {
	testenv.NeedPrivilege(t, fault.IsolationError())
	cfg := clientConfig{Kind: kind, CongestionControl: congestionControl}
	var ca *pki.Authority
	if kind.hasTLS() {
		ca = pki.New(t)
		cfg.CAFile = ca.WriteCA()
	}
	s := &scene{t: t, interval: 10 * time.Millisecond}
	s.first = cluster.StartSingle(t, cluster.Config{CA: ca})
	s.second = cluster.StartSingle(t, cluster.Config{CA: ca})
	for _, server := range []*cluster.Server{s.first, s.second} {
		setCongestionControl(t, server.Host.Addr(), congestionControl)
		s.listen(server)
		cfg.Addrs = append(cfg.Addrs, server.Addr())
	}
	testenv.Must(t, s.second.Host.Drop(fault.Both)) // on a busy machine, the second server could answer first
	s.startClient(cfg)
	testenv.Eventually(t, "the first connection", func() bool { return s.report().IsConnected })
	testenv.Must(t, s.second.Host.Heal())
	return s
}

// listen records the numbers at a server, over a connection that has no faults.
func (s *scene) listen(server *cluster.Server) {
	_, err := server.Local.Subscribe("*", func(m *nats.Msg) {
		n, _ := strconv.Atoi(m.Subject)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.received = append(s.received, n)
		if server == s.second {
			s.isAtSecond = true
		}
	})
	testenv.Must(s.t, err)
	testenv.Must(s.t, server.Local.FlushTimeout(testenv.Patience))
}

func (s *scene) startClient(cfg clientConfig) {
	text, err := json.Marshal(cfg)
	testenv.Must(s.t, err)
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	process, err := fault.StartProcess(ctx, fault.Command{Args: []string{unprivilegedCommand, clientCommand, string(text)}})
	testenv.Must(s.t, err)
	s.t.Cleanup(func() {
		process.Kill()
		if output := process.LastWords(); output != "" {
			s.t.Log("the client's standard error:", output)
		}
	})
	s.client, err = rpc.Dial("tcp", process.URL())
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { s.client.Close() })
}

func (s *scene) call(method string, argument, result any) {
	call := s.client.Go("Client."+method, argument, result, nil)
	testenv.Await(s.t, "the end of "+method, call.Done)
	testenv.Must(s.t, call.Error)
}

func (s *scene) report() (r Report) {
	s.call("Report", struct{}{}, &r)
	return r
}

func (s *scene) cut(direction fault.Direction) { testenv.Must(s.t, s.first.Host.Drop(direction)) }
func (s *scene) heal()                         { testenv.Must(s.t, s.first.Host.Heal()) }

func (s *scene) publishUntil(isDone func() bool) {
	ticker := time.NewTicker(s.interval)
	defer ticker.Stop()
	for began := time.Now(); !isDone(); s.sent++ {
		if time.Since(began) > testenv.Patience {
			s.t.Fatalf("no end after these events:\n%s", s.report().Events)
		}
		s.call("Publish", s.sent, nil)
		<-ticker.C
	}
}

func (s *scene) publishFor(d time.Duration) {
	end := time.Now().Add(d)
	s.publishUntil(func() bool { return time.Now().After(end) })
}

func (s *scene) arrivals() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received)
}

func (s *scene) hasMoved() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isAtSecond
}

// outcome is the result of a scene.
type outcome struct {
	Report
	lost int64
}

// finish waits until new messages arrive. It checks what must hold after every cut: no message arrives twice or after a newer
// one, and no more are lost than the events report, except those that nats.go has never written to the proxy.
func (s *scene) finish() outcome {
	before := s.sent
	s.publishUntil(func() bool {
		hasNew := slices.ContainsFunc(s.arrivals(), func(n int) bool { return n >= before })
		return hasNew && s.report().IsConnected
	})
	arrivals := s.arrivals()
	unique := slices.Compact(slices.Sorted(slices.Values(arrivals)))
	var discarded []int
	s.call("Discarded", struct{}{}, &discarded)
	discarded = slices.DeleteFunc(discarded, func(n int) bool { return n > slices.Max(unique) }) // these do not count as lost
	o := outcome{Report: s.report(), lost: int64(slices.Max(unique) + 1 - len(unique))}
	s.t.Logf("%d lost, %d unconfirmed, %d taken back; nats.go has discarded %v", o.lost, o.Unconfirmed, o.TakenBack, discarded)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("events:\n%s", o.Events)
		}
	})
	if len(arrivals) > len(unique) {
		s.t.Errorf("%d duplicates", len(arrivals)-len(unique))
	}
	if o.lost > o.Unconfirmed+int64(len(discarded)) {
		s.t.Error("more messages are lost than unconfirmed")
	}
	for i := 1; i < len(arrivals); i++ {
		if arrivals[i] < arrivals[i-1] {
			s.t.Errorf("message %d has arrived after message %d", arrivals[i], arrivals[i-1])
			break
		}
	}
	return o
}
