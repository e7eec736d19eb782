package broker

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"vigil/internal/subject"
)

// With random permissions and subscriptions, clients only receive and publish messages whose
// subjects are allowed and not denied. Queue groups are included.
func TestRandomPermissions(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	pattern := func() string {
		text := strings.Join([]string{"a", "b", "*", "a", ">"}[r.IntN(5):][:1], "")
		for r.IntN(2) == 0 && !strings.HasSuffix(text, ">") {
			text += "." + []string{"a", "b", "*", ">"}[r.IntN(4)]
		}
		return text
	}
	patterns := func() (list []string) {
		for range r.IntN(4) {
			list = append(list, pattern())
		}
		return list
	}
	permits := func(s Subjects, subj string) bool {
		allowed := len(s.Allow) == 0
		for _, p := range s.Allow {
			allowed = allowed || subject.Match(p, subj)
		}
		for _, p := range s.Deny {
			allowed = allowed && !subject.Match(p, subj)
		}
		return allowed
	}
	received, published := 0, 0
	for round := range 500 {
		may := Permissions{
			Publish:   Subjects{Allow: patterns(), Deny: patterns()},
			Subscribe: Subjects{Allow: patterns(), Deny: patterns()},
		}
		b := newBroker(Config{Users: []User{{Name: "a", Proof: Password("a"), Permissions: &may}, {Name: "b", Proof: Password("b")}}}.WithDefaults())
		limited := discardClient(t, b, 1, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"a\"}\r\n")
		free := discardClient(t, b, 2, "CONNECT {\"verbose\":false,\"user\":\"b\",\"pass\":\"b\"}\r\n")
		for sid := range 6 {
			limited.feed(t, fmt.Sprintf("SUB %s %s %d\r\n", pattern(), []string{"", "q"}[r.IntN(2)], sid))
		}
		for range 10 {
			subj := strings.NewReplacer("*", "a", ">", "b.a").Replace(pattern())
			for _, s := range free.publish.lookup([]byte(subj)).receivers() {
				received++
				if !permits(may.Subscribe, subj) {
					t.Errorf("round %d: %q receives %s, with %+v", round, s.Subject(), subj, may.Subscribe)
				}
			}
			if limited.publish.lookup([]byte(subj)).verdict == allowed {
				published++
				if !permits(may.Publish, subj) {
					t.Errorf("round %d: publishes %s, with %+v", round, subj, may.Publish)
				}
			}
		}
	}
	if received < 300 || published < 300 {
		t.Errorf("only %d messages were received and %d published: too few for this test", received, published)
	}
}

// receivers returns the subscriptions that may get a message with this route.
func (r *route) receivers() (subs []*subscription) {
	for i := range r.plain {
		subs = append(subs, r.plain[i].sub)
	}
	for i := range r.groups {
		g := &r.groups[i]
		g.Each(func(s *subscription) {
			if g.permits(s) {
				subs = append(subs, s)
			}
		})
	}
	return subs
}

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
			cfg := b.settings.Load().Config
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
	cfg := b.settings.Load().Config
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
