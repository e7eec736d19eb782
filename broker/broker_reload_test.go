package broker

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// The configuration is reloaded again and again while messages are published. Clients that are
// still allowed lose none.
func TestReloadLosesNothing(t *testing.T) {
	may := &Permissions{Subscribe: Subjects{Deny: []string{"y"}}}
	user := User{Name: "a", Proof: Password("a")}
	limited := user
	limited.Permissions = may
	b := startTest(t, Config{Users: []User{user}})
	const messages, enough = 20_000, 10 // reloads
	const hello = "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"a\"}\r\n"
	dial := func(text string) net.Conn {
		conn, err := net.Dial("tcp", b.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		rawFlush(t, conn, text)
		return conn
	}
	sub, pub := dial(hello+"SUB x 1\r\n"), dial(hello)
	defer sub.Close()
	defer pub.Close()
	in := bufio.NewReader(sub)
	var work sync.WaitGroup
	var reloads atomic.Int64
	sent, received := 0, 0
	work.Go(func() { // ends when all messages are published
		for ; sent < messages || reloads.Load() < enough && !t.Failed(); sent += 100 {
			if _, err := pub.Write([]byte(strings.Repeat("PUB x 1\r\n.\r\n", 100))); err != nil {
				t.Error(err)
				return
			}
		}
		if _, err := io.WriteString(pub, "PUB x 3\r\nend\r\n"); err != nil {
			t.Error(err)
		}
	})
	over := make(chan struct{})
	work.Go(func() { // ends when all messages are received
		for {
			select {
			case <-over:
				return
			default:
			}
			cfg := b.settings.Load().cfg
			if cfg.Users = []User{user}; reloads.Load()%2 == 0 {
				cfg.Users = []User{limited, {Name: "b"}}
			}
			if err := b.Reload(cfg); err != nil {
				t.Error(err)
				return
			}
			reloads.Add(1)
		}
	})
	for got := readMessage(t, in); got != "MSG x 1 3\r\nend\r\n"; got = readMessage(t, in) {
		if got != "MSG x 1 1\r\n.\r\n" {
			t.Fatalf("got %q", got)
		}
		received++
	}
	close(over)
	work.Wait()
	if received != sent {
		t.Errorf("%d of %d messages were received", received, sent)
	}
}

// If a reload lowers MaxSubscriptions, only the clients with more subscriptions are closed.
func TestReloadLowersSubscriptions(t *testing.T) {
	b := startTest(t, Config{})
	few, many := rawConn(t, b), rawConn(t, b)
	rawFlush(t, few, "SUB a 1\r\n")
	rawFlush(t, many, "SUB a 1\r\nSUB b 2\r\n")
	cfg := b.settings.Load().cfg
	cfg.MaxSubscriptions = 1
	if err := b.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	if err := readUntil(many, "-ERR 'maximum subscriptions exceeded'\r\n"); err != nil {
		t.Error(err)
	}
	awaitCount(t, b, 1)
	rawFlush(t, few, "")
}

// lateReadListener accepts connections whose reads ignore their deadline, like a read loop that gets no CPU.
type lateReadListener struct{ net.Listener }

type lateReadConn struct{ net.Conn }

func (l lateReadListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return lateReadConn{conn}, err
}

func (lateReadConn) SetReadDeadline(time.Time) error { return nil }

// When Reload has returned, a client that has lost its login can neither receive nor publish. The other members of its queue
// group get its share.
func TestReloadCutsOffAtOnce(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	cfg := Config{Listener: lateReadListener{l}, Users: []User{{Name: "revoked", Proof: Password("a")}, {Name: "kept", Proof: Password("a")}}}
	b := startTest(t, cfg)
	subscribe := func(user string) net.Conn {
		conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
		t.Cleanup(func() { conn.Close() })
		testenv.Must(t, conn.SetDeadline(time.Now().Add(testPatience)))
		rawFlush(t, conn, `CONNECT {"verbose":false,"pass":"a","user":"`+user+"\"}\r\nSUB news 1\r\nSUB jobs workers 2\r\n")
		return conn
	}
	revoked, kept := subscribe("revoked"), subscribe("kept")
	cfg = b.settings.Load().cfg
	cfg.Users = []User{{Name: "revoked", Proof: Password("b")}, {Name: "kept", Proof: Password("a")}}
	testenv.Must(t, b.Reload(cfg))

	const jobs = 30
	testenv.MustGet[int](t)(io.WriteString(kept, "PUB news 0\r\n\r\n"+strings.Repeat("PUB jobs 0\r\n\r\n", jobs)))
	if got := outputUpToPong(t, kept); strings.Count(got, "MSG jobs") != jobs {
		t.Errorf("the other client gets %q, want %d jobs", got, jobs)
	}
	testenv.MustGet[int](t)(io.WriteString(revoked, "PUB news 0\r\n\r\nPING\r\n"))
	got := string(testenv.MustGet[[]byte](t)(io.ReadAll(revoked)))
	if strings.ReplaceAll(got, "PING\r\n", "") != "-ERR 'Authorization Violation'\r\n" {
		t.Errorf("the revoked client gets %q", got)
	}
	if got := outputUpToPong(t, kept); strings.Contains(got, "MSG") {
		t.Errorf("the other client gets %q from the revoked one", got)
	}
}

// outputUpToPong sends a PING, and returns the broker's output before the PONG.
func outputUpToPong(t *testing.T, conn net.Conn) (output string) {
	testenv.MustGet[int](t)(io.WriteString(conn, "PING\r\n"))
	for lines := bufio.NewReader(conn); ; {
		line := testenv.MustGet[string](t)(lines.ReadString('\n'))
		if line == "PONG\r\n" {
			return output
		}
		output += line
	}
}

// slowFinder is a Login whose search for an account calls a function first.
type slowFinder struct{ first func() }

func (slowFinder) Login(context.Context, *Credentials) (*User, error) {
	return &User{Account: "SHOP"}, nil
}

func (f slowFinder) FindAccount(context.Context, string) (*FoundAccount, error) {
	f.first()
	return new(FoundAccount), nil
}

// The client has credentials by then, but not yet its account. The reload must not take that for a change of the account.
func TestReloadDuringALogin(t *testing.T) {
	fetching, reloaded := make(chan struct{}), make(chan struct{})
	b := startTest(t, Config{Login: slowFinder{sync.OnceFunc(func() {
		close(fetching)
		<-reloaded
	})}})
	go func() {
		defer close(reloaded)
		<-fetching
		b.reloading.Lock()
		defer b.reloading.Unlock()
		b.reauthorizeLocked(b.settings.Load(), everyAccount) // the rest of Reload would wait for FindAccount
	}()
	conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", b.Addr().String()))
	defer conn.Close()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testPatience)))
	rawFlush(t, conn, `CONNECT {"verbose":false,"user":"shop","pass":"secret"}`+"\r\n")
	rawFlush(t, conn, "")
}
