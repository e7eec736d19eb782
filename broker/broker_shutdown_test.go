package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/service"
	"vigil/internal/base/errno"
	"vigil/internal/testenv"
)

// Shutdown ends all clients, whatever they are doing: idle, being closed after a protocol
// violation, being rejected, stuck with queued output, or connecting. TestMain checks that no
// goroutine is left.
func TestShutdownWithClientsOfAllKinds(t *testing.T) {
	testenv.NeedAll(t) // it waits 3 s for the stuck client
	lingerLong(t)
	b, err := Start(Config{Port: testenv.Port(t), MaxConnections: 4})
	if err != nil {
		t.Fatal(err)
	}
	idle, broken, stuck, pub := rawConn(t, b), rawConn(t, b), rawConn(t, b), rawConn(t, b)
	if _, err := io.WriteString(broken, "ZZZ"); err != nil {
		t.Fatal(err)
	}
	rawFlush(t, stuck, "SUB a 1\r\n")
	rawFlush(t, pub, strings.Repeat("PUB a 1000000\r\n"+strings.Repeat("x", 1000000)+"\r\n", 20))
	var extra []net.Conn
	for range 3 {
		conn, err := net.Dial("tcp", b.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		extra = append(extra, conn)
	}
	all, err := io.ReadAll(io.LimitReader(extra[0], 20)) // one of them gets an INFO
	if err != nil || !strings.HasPrefix(string(all), "INFO ") {
		t.Errorf("got %q (error %v)", all, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testPatience)
	defer cancel()
	for range 2 { // the second call does nothing
		if err := b.Shutdown(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(b.clients.all()); n != 0 {
		t.Errorf("%d clients are left", n)
	}
	for _, conn := range append(extra, idle, stuck) {
		awaitEnd(t, conn)
	}
	if _, err := net.Dial("tcp", b.Addr().String()); err == nil {
		t.Error("the broker still listens")
	}
}

// Shutdown closes one client after the other. A publisher gets no PONG in that time, because its subscribers may be gone.
func TestShutdownConfirmsNothingMore(t *testing.T) {
	lingerLong(t)
	b := startTest(t, Config{})
	pub := rawConn(t, b)
	b.cancelLifetime() // Shutdown does this before it closes the first client
	_, err := io.WriteString(pub, "PUB a 0\r\n\r\nPING\r\n")
	testenv.Must(t, err)
	testenv.Must(t, pub.(*net.TCPConn).CloseWrite())
	got, err := io.ReadAll(pub)
	if err != nil || strings.Contains(string(got), "PONG") {
		t.Errorf("got %q (error %v), want no PONG", got, err)
	}
}

func TestShutdownGivesUpWithItsContext(t *testing.T) {
	b := startTest(t, Config{})
	release := make(chan struct{})
	b.wg.Go(func() { <-release })
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := b.Shutdown(ctx); !errors.Is(err, context.Canceled) || !strings.HasPrefix(err.Error(), "broker: shutdown: ") {
		t.Errorf("got %v", err)
	}
	close(release)
}

func TestManyBrokersInOneProcess(t *testing.T) {
	seen := make(map[string]bool)
	for i := range 20 {
		b := startTest(t, Config{Name: fmt.Sprintf("b%d", i)})
		rawFlush(t, rawConn(t, b), "SUB a 1\r\n")
		if len(b.ID()) != 56 || b.ID()[0] != 'N' || seen[b.ID()] || seen[b.URL()] {
			t.Errorf("id %s, url %s", b.ID(), b.URL())
		}
		seen[b.ID()], seen[b.URL()] = true, true
	}
}

func TestStartErrors(t *testing.T) {
	taken := startTest(t, Config{})
	port := taken.Addr().(*net.TCPAddr).Port
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{Port: port}, fmt.Sprintf("broker: listen: %v; is another broker running? choose another port, or -1 for any free one", testenv.ListenError(t, port))},
		{Config{Port: 65536}, "broker: port 65536: want 0 to 65535, or -1 for any free port"},
		{Config{Port: -2}, "broker: port -2: want 0 to 65535, or -1 for any free port"},
		{Config{MaxPayload: -1}, "broker: MaxPayload -1: want more than 0, or 0 for the default"},
		{Config{MaxPayload: 64<<20 + 1}, "broker: MaxPayload 67108865: want at most 67108864"},
		{Config{MaxControlLine: -1}, "broker: MaxControlLine -1: want more than 0, or 0 for the default"},
		{Config{MaxSubTokens: -1}, "broker: MaxSubTokens -1: want more than 0, or 0 for the default"},
		{Config{MemoryBudget: 1 << 20}, "broker: MemoryBudget 1048576: want at least 4 times MaxPayload, 4194304, or a negative value for no bound"},
		{Config{MaxSubscriptions: -1}, "broker: MaxSubscriptions -1: want more than 0, or 0 for the default"},
		{Config{MaxPending: -1}, "broker: MaxPending -1: want more than 0, or 0 for the default"},
		{Config{MaxPending: 1000}, "broker: MaxPending 1000: want at least MaxPayload, 1048576"},
		{Config{WriteDeadline: -1}, "broker: WriteDeadline -1ns: want more than 0, or 0 for the default"},
		{Config{PingInterval: time.Millisecond}, "broker: PingInterval 1ms, PingMax 2: heartbeat: config: Idle is 1ms, the smallest possible is 3ms (the smallest Within is 20ms)"},
		{Config{PingMax: -1}, "broker: PingInterval 10s, PingMax -1: heartbeat: config: Probes is -1, possible are 1 to 1000"},
	} {
		b, err := Start(c.cfg)
		if err == nil {
			_ = b.Shutdown(context.Background())
		}
		if err == nil || err.Error() != c.want {
			t.Errorf("got  %v\nwant %s", err, c.want)
		}
	}
	if _, err := Start(Config{Port: port}); !errno.IsInUse(err) {
		t.Errorf("%v is not EADDRINUSE", err)
	}
}

// closeCounter is a listener that counts calls of Close.
type closeCounter struct {
	net.Listener
	closed int
}

func (l *closeCounter) Close() error { l.closed++; return l.Listener.Close() }

// failingParticipant cannot start.
type failingParticipant struct{ Participant }

func (failingParticipant) Join(service.Access) error { return errors.New("join failed") }

// If Start fails, it closes all listeners of the Config, each once.
func TestFailedStartClosesListeners(t *testing.T) {
	taken := startTest(t, Config{})
	port := taken.Addr().(*net.TCPAddr).Port
	for name, cfg := range map[string]Config{
		"invalid":            {Port: RandomPort, MaxPayload: -1},
		"port in use":        {Port: port},
		"monitoring port":    {Port: RandomPort, MonitorPort: port},
		"participant failed": {Port: RandomPort, Participants: []Participant{failingParticipant{}}},
	} {
		var listeners []*closeCounter
		for range 3 {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			listeners = append(listeners, &closeCounter{Listener: l})
		}
		cfg.Listeners = []net.Listener{listeners[0], listeners[1]}
		if cfg.Port == RandomPort {
			cfg.Listener = listeners[2]
		} else {
			listeners = listeners[:2]
		}
		if b, err := Start(cfg); err == nil {
			_ = b.Shutdown(context.Background())
			t.Errorf("%s: Start returned no error", name)
		}
		for i, l := range listeners {
			if l.closed != 1 {
				t.Errorf("%s: listener %d was closed %d times, want 1", name, i, l.closed)
			}
		}
	}
}

// failingListener fails like the listener of a process without free file descriptors.
type failingListener struct {
	tries  atomic.Int64
	closed chan struct{}
}

func (l *failingListener) Accept() (net.Conn, error) {
	l.tries.Add(1)
	return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
}
func (l *failingListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l *failingListener) Close() error   { close(l.closed); return nil }

func TestAcceptBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &failingListener{closed: make(chan struct{})}
		b, err := Start(Config{Listener: l})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		// The delays are 5, 10, 20 … 640 ms, and then 1 s.
		if n := l.tries.Load(); n < 10 || n > 25 {
			t.Errorf("%d tries in 10 s", n)
		}
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// Reload works in lame duck mode, but not after Shutdown.
func TestReloadAfterShutdown(t *testing.T) {
	b := startTest(t, Config{})
	cfg := Config{Port: RandomPort}
	b.clients.lameDuck.Store(true)
	if err := b.Reload(cfg); err != nil {
		t.Errorf("in lame duck mode: %v", err)
	}
	if err := b.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := b.Reload(cfg); err == nil || err.Error() != "broker: reload: the broker is stopping" {
		t.Errorf("after Shutdown: %v", err)
	}
}
