//go:build slow

package broker

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"vigil/internal/testenv"
)

// TestStorm connects and disconnects clients of all kinds as fast as possible, with one, two and
// four CPUs, over TCP and Unix sockets. The broker must answer well-behaved clients all the time.
// At the end, and also if it is shut down in between, it must have freed all memory and file
// descriptors.
func TestStorm(t *testing.T) {
	span := 100 * time.Millisecond
	if testenv.Long() {
		span = 3 * time.Second
	}
	for _, processors := range []int{1, 2, 4} {
		for _, network := range []string{"tcp", "unix"} {
			for _, calm := range []bool{true, false} {
				end := map[bool]string{true: "calm", false: "shutdown"}[calm]
				t.Run(fmt.Sprintf("%s/%d/%s", network, processors, end), func(t *testing.T) {
					defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(processors))
					older := goleak.IgnoreCurrent()
					defer func() { testenv.Must(t, testenv.FindLeaks(older)) }()
					before := descriptors(t)
					startStorm(t, network).run(span, calm)
					testenv.Eventually(t, "no descriptor more than before", func() bool { return descriptors(t) <= before })
				})
			}
		}
	}
}

// storm is a broker with well-behaved clients and many others.
type storm struct {
	t *testing.T
	b *Broker

	clients sync.WaitGroup
	over    chan struct{} // closed when clients must not start anything new
	visits  atomic.Int64
	// pings counts the PONGs for the well-behaved clients. worst is the longest time that one took.
	pings, worst atomic.Int64
}

const (
	stormQuiet = 3
	stormWild  = 40
	stormLimit = 35 // connections: some clients are rejected
)

func startStorm(t *testing.T, network string) *storm {
	var l net.Listener // nil for TCP: the poller then accepts connections
	if network != "tcp" {
		l = listenOn(t, network)
	}
	b, err := Start(Config{
		Port:           RandomPort,
		Listener:       l,
		MaxConnections: stormLimit,
		MaxPayload:     512 << 10,
		MaxPending:     1 << 20,
		WriteDeadline:  100 * time.Millisecond,
		MemoryBudget:   16 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	return &storm{t: t, b: b, over: make(chan struct{})}
}

// run starts all clients, and after a while shuts the broker down. If calm is set, it first waits
// until all clients have disconnected.
func (s *storm) run(span time.Duration, calm bool) {
	for range stormQuiet {
		conn, err := s.dial()
		if err != nil {
			s.t.Fatal(err)
		}
		rawFlush(s.t, conn, quietConnect+"SUB own 1\r\n")
		s.clients.Go(func() { s.ping(conn) })
	}
	for i := range stormWild {
		r := rand.New(rand.NewPCG(uint64(i), 11))
		s.clients.Go(func() { s.visitRepeatedly(r) })
	}
	<-time.After(span)
	testenv.Eventually(s.t, "a storm", func() bool { return s.pings.Load() >= stormQuiet && s.visits.Load() >= stormWild })
	close(s.over)
	if calm {
		s.clients.Wait()
		awaitCount(s.t, s.b, 0)
		testenv.Eventually(s.t, "a poller at rest", s.b.poller.IsIdle)
		s.checkNobodyWatched()
		checkLedger(s.t, s.b)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testPatience)
	defer cancel()
	begun := time.Now()
	if err := s.b.Shutdown(ctx); err != nil {
		all := make([]byte, 1<<20)
		s.t.Fatalf("%v\n%s", err, all[:runtime.Stack(all, true)])
	}
	took := time.Since(begun)
	s.clients.Wait()
	checkLedger(s.t, s.b)
	s.t.Logf("%d visits; %d pings, %v at worst; shut down in %v", s.visits.Load(), s.pings.Load(), time.Duration(s.worst.Load()), took)
}

// checkNobodyWatched checks that the poller has no clients left.
func (s *storm) checkNobodyWatched() {
	n := s.b.poller.Watched()
	if s.b.acceptor != nil {
		n--
	}
	if n != 0 {
		s.t.Errorf("the poller still has the tasks of %d clients", n)
	}
}

func (s *storm) isOver() bool {
	select {
	case <-s.over:
		return true
	default:
		return false
	}
}

func (s *storm) dial() (net.Conn, error) {
	conn, err := net.Dial(s.b.Addr().Network(), s.b.Addr().String())
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(testPatience))
	}
	return conn, err
}

// ping sends PINGs and waits for the PONGs until the storm is over.
func (s *storm) ping(conn net.Conn) {
	defer conn.Close()
	pace := time.NewTicker(time.Millisecond)
	defer pace.Stop()
	for !s.isOver() {
		asked := time.Now()
		_, err := io.WriteString(conn, "PING\r\n")
		if err == nil {
			err = readUntil(conn, "PONG\r\n")
		}
		if s.isOver() {
			return // the broker may have stopped
		}
		if err != nil {
			s.t.Errorf("a well-behaved client, after %v: %v", time.Since(asked), err)
			return
		}
		s.pings.Add(1)
		s.worst.Store(max(s.worst.Load(), int64(time.Since(asked)))) // not exact: two clients may do this at the same time
		<-pace.C
	}
}

// visitRepeatedly runs one random visit after the other until the storm is over.
func (s *storm) visitRepeatedly(r *rand.Rand) {
	for !s.isOver() {
		conn, err := s.dial()
		if err != nil {
			if conn != nil {
				conn.Close()
			}
			<-time.After(time.Millisecond) // the listener is busy or closed
			continue
		}
		visits[r.IntN(len(visits))](conn, r)
		conn.Close()
		s.visits.Add(1)
	}
}
