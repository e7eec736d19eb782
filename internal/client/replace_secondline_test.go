package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// twoServers is a cluster of two peers, with a subscription to "s".
type twoServers struct {
	*cluster
	sid  string
	sent []time.Time // when each message was sent; its payload is its index

	isFromSpare atomic.Bool // of the last message
}

func withTwoServers(t *testing.T, cfg Config, lines Lines, test func(c *twoServers)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.net.SetBuffer(4 << 20) // a peer must not block while it sends
		r.peer.info.ConnectURLs, r.peer.info.Cluster = []string{"other:4222", address}, "c"
		other := newPeer(t, r.net)
		other.addr, other.info.ServerID, other.info.Cluster = "other:4222", "O", "c"
		r.peer.start()
		other.start()
		r.net.Delay(address, time.Millisecond)
		r.net.Delay("other:4222", 2*time.Millisecond)
		r.connect(cfg)
		c := &twoServers{cluster: &cluster{rig: r, other: other}}
		c.sid = c.subscribe(lines, "s")
		r.flush()
		test(c)
		r.end()
		other.stop()
	})
}

func (c *twoServers) subscribe(lines Lines, subject string) (sid string) {
	sid, err := c.client.SubscribeOn(lines, subject, "", func(op *wire.Op) {
		c.isFromSpare.Store(c.client.IsFromSpare())
		c.mu.Lock()
		defer c.mu.Unlock()
		c.got = append(c.got, strings.TrimRight(string(op.Payload()), " "))
	}, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return sid
}

// feed sends numbered messages for the time d, through some peers or through both.
func (c *twoServers) feed(d, interval time.Duration, through ...*peer) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(interval) {
		c.sendPadded(0, through...)
	}
}

// sendPadded sends the next message, with at least size bytes.
func (c *twoServers) sendPadded(size int, through ...*peer) {
	if through == nil {
		through = []*peer{c.peer, c.other}
	}
	text := fmt.Sprintf("%-*d", size, len(c.sent))
	c.sent = append(c.sent, time.Now())
	for _, p := range through {
		for i := range p.count() {
			pc := p.conn(i)
			pc.mu.Lock()
			if sid, ok := pc.subs["s"]; ok {
				fmt.Fprintf(pc.nc, "MSG s %s %d\r\n%s\r\n", sid, len(text), text)
			}
			pc.mu.Unlock()
		}
	}
}

// stall sends a message that delays all data from the first server by d.
func (c *twoServers) stall(d time.Duration) {
	c.net.Delay(address, d)
	c.sendPadded(0)
	c.net.Delay(address, time.Millisecond)
}

// missed checks that no message has arrived twice or out of order, and returns the numbers of the missed ones.
func (c *twoServers) missed() (missed []int) {
	c.t.Helper()
	time.Sleep(100 * time.Millisecond)
	got := c.received()
	for n := range c.sent {
		if len(got) > 0 && got[0] == fmt.Sprint(n) {
			got = got[1:]
		} else {
			missed = append(missed, n)
		}
	}
	if len(got) > 0 {
		c.t.Errorf("message %s has arrived twice, or too late", got[0])
	}
	return missed
}

func (c *twoServers) wantAll() {
	c.t.Helper()
	if missed := c.missed(); len(missed) > 0 {
		c.t.Errorf("%d of %d messages were missed, from number %d", len(missed), len(c.sent), missed[0])
	}
}

// wantMissedInWindow checks that the deaf window covers all missed messages, and returns their number.
func (c *twoServers) wantMissedInWindow() int {
	c.t.Helper()
	missed, e := c.missed(), c.last(connection.EventResumed)
	for _, n := range missed {
		if c.sent[n].Before(e.DeafFrom) || c.sent[n].After(e.DeafTo) {
			c.t.Errorf("message %d of %s was missed; %v", n, c.sent[n].Format(clock), e)
			break
		}
	}
	return len(missed)
}

func TestAlwaysMissesNothing(t *testing.T) {
	for _, interval := range []time.Duration{5 * time.Millisecond, 700 * time.Millisecond} {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.feed(2*time.Second, interval)
			if s := c.client.Status(); s.Protection != connection.Protected || s.SecondLine != "nats://other:4222" {
				t.Errorf("status %+v", s)
			}
			c.net.Vanish(address)
			c.sendPadded(0)
			c.wantAll() // long before the connection is stale
			c.feed(3*time.Second, interval)
			c.wantAll()
			c.wantKinds("power loss", "connected, protected, suspect, lost, unprotected, resumed")
			if e := c.last(connection.EventResumed); e.Deaf() != 0 {
				t.Errorf("event %v", e)
			}
			if s := c.client.Status(); s.ProtectionErr != connection.ErrNoSecondServer || s.SecondLine != "" {
				t.Errorf("status %+v", s)
			}
		})
	}
}

// The server fails before the subscription is protected.
func TestFailureWhileSecondLineBegins(t *testing.T) {
	for after := time.Duration(0); after < 500*time.Millisecond; after += 35 * time.Millisecond {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.feed(after, 5*time.Millisecond)
			c.net.Vanish(address)
			c.feed(3*time.Second, 10*time.Millisecond)
			c.wantMissedInWindow()
		})
	}
}

// The cluster may need longer to learn of a new subscription at the main server than at the second one.
func TestOrderAtTheStartOfASubscription(t *testing.T) {
	for doubtAfter := time.Duration(0); doubtAfter < time.Second; doubtAfter += 100 * time.Millisecond {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.subscribe(Always, "keeps.the.second.line")
			c.client.Unsubscribe(c.sid, 0)
			time.Sleep(2 * time.Second)
			c.subscribe(Always, "s")
			time.Sleep(450 * time.Millisecond)
			c.feed(20*time.Millisecond, 5*time.Millisecond, c.other)
			early := len(c.sent)
			c.feed(doubtAfter, 5*time.Millisecond)
			c.stall(200 * time.Millisecond)
			c.feed(time.Second, 5*time.Millisecond)
			if missed := c.missed(); len(missed) > early {
				t.Errorf("with a doubt after %v, the messages %v were missed", doubtAfter, missed)
			}
		})
	}
}

// The main server gets the SUB only after a long delay. The messages of that time must not make it seem behind.
func TestSubscriptionWhileTheMainLineIsLate(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.subscribe(Always, "keeps.the.second.line")
		c.client.Unsubscribe(c.sid, 0)
		time.Sleep(2 * time.Second)
		c.net.Delay(address, 1500*time.Millisecond)
		c.subscribe(Always, "s")
		time.Sleep(time.Millisecond)
		c.net.Delay(address, time.Millisecond)
		c.feed(1400*time.Millisecond, 10*time.Millisecond)
		pc := c.other.conn(0)
		pc.mu.Lock()
		_, hasBegun := pc.subs["s"]
		pc.mu.Unlock()
		if hasBegun {
			t.Error("the second line has begun before the main one")
		}
		c.feed(3*time.Second, 10*time.Millisecond)
		c.missed()
		if s := c.client.Status(); s.Protection != connection.Protected {
			t.Errorf("status %+v", s)
		}
	})
}

func TestSecondLineOnDoubt(t *testing.T) {
	const interval = 5 * time.Millisecond
	for _, tc := range []struct {
		isOn     bool
		min, max time.Duration // of missed messages
	}{
		{true, liveness.DoubtWithoutSecond, 420 * time.Millisecond},
		{false, 1800 * time.Millisecond, 2 * time.Second},
	} {
		withTwoServers(t, Config{SecondLine: tc.isOn}, OnDoubt, func(c *twoServers) {
			c.feed(time.Second, interval)
			if n := c.other.count(); n != 0 {
				t.Errorf("%d connections to the other server without a doubt", n)
			}
			c.net.Vanish(address)
			c.feed(3*time.Second, interval)
			if missed := time.Duration(c.wantMissedInWindow()) * interval; missed < tc.min || missed > tc.max {
				t.Errorf("SecondLine %v: the messages of %v were missed", tc.isOn, missed)
			}
		})
	}
}

// A false doubt costs nothing. After several, the client waits longer before it logs in at another server.
// After a pause, a server answers PINGs before it has read all messages from its routes. A second doubt must not let newer
// messages overtake them.
func TestOrderAfterAPause(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, OnDoubt, func(c *twoServers) {
		c.feed(2*time.Second, 5*time.Millisecond)
		c.stall(600 * time.Millisecond)
		time.Sleep(1500 * time.Millisecond)
		if c.other.count() != 1 {
			t.Fatal("there is no second line")
		}
		c.stall(200 * time.Millisecond)
		older := len(c.sent)
		c.sent = append(c.sent, time.Now()) // it was published before the second line began
		c.sendPadded(0, c.other)
		time.Sleep(300 * time.Millisecond)
		c.sent = c.sent[:older]
		c.feed(10*time.Millisecond, 5*time.Millisecond, c.peer)
		c.wantAll()
	})
}

// While other clients of the process use all slots, a doubt causes no login. A loss still does.
func TestDoubtWaitsForASlot(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, OnDoubt, func(c *twoServers) {
		noServers := search.Callbacks[*conn]{Targets: func(context.Context) []search.Target { return nil }}
		for range 100 {
			other := search.New(context.Background(), search.Request{NeedsSlot: true}, noServers)
			defer other.Stop()
			go other.Find()
		}
		c.feed(2*time.Second, 5*time.Millisecond)
		c.net.Vanish(address)
		c.feed(time.Second, 5*time.Millisecond)
		if n := c.other.count(); n != 0 {
			t.Errorf("%d logins in doubt", n)
		}
		c.feed(2*time.Second, 5*time.Millisecond)
		if missed := c.wantMissedInWindow(); missed > 400 {
			t.Errorf("%d messages were missed", missed)
		}
	})
}

func TestFalseDoubts(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, OnDoubt, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		for range 4 {
			c.stall(550 * time.Millisecond)
			c.feed(3*time.Second, 10*time.Millisecond)
		}
		c.wantAll()
		c.wantKinds("short pauses", "connected")
		if made, open := c.client.Stats().SecondLines, c.other.open(); made != 2 || open != 0 {
			t.Errorf("%d second lines, %d are still open; want 2 and 0", made, open)
		}
	})
}

// A client that has received nothing for a while does not log in elsewhere before its connection is stale.
func TestNoDoubtWithoutMessages(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, OnDoubt, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		time.Sleep(5 * time.Second)
		c.peer.conn(0).send("PING\r\n")
		time.Sleep(10 * time.Millisecond)
		c.net.Freeze(address)
		time.Sleep(1700 * time.Millisecond)
		c.net.Thaw(address)
		if n := c.other.count(); n != 0 {
			t.Errorf("%d connections to the other server", n)
		}
	})
}

// The server in use answers, but is cut off from its cluster.
func TestMainLineIsBehind(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 20*time.Millisecond)
		cut := time.Now()
		c.feed(merge.MaxBehind-time.Second, 20*time.Millisecond, c.other)
		if e := c.last(connection.EventLinesDiffer); e.At.Sub(cut) > 3*time.Second || e.Err != connection.ErrMainBehind || e.Subject != "s" {
			t.Errorf("%v after the cut: %v", e.At.Sub(cut), e)
		}
		c.wantKinds("before the change", "connected, protected, lines differ")
		c.feed(2*time.Second, 20*time.Millisecond, c.other)
		c.wantAll()
		e := c.last(connection.EventResumed)
		if e.Deaf() != 0 || e.Server != "nats://other:4222" || !errors.Is(e.Loss, connection.ErrMainBehind) {
			t.Errorf("event %v after %v", e, e.Loss)
		}
	})
}

// A subscription without Always has missed the messages of that time, too.
func TestMainLineIsBehindForOthers(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.subscribe(OnDoubt, "plain")
		c.feed(time.Second, 20*time.Millisecond)
		cut := time.Now()
		c.feed(merge.MaxBehind+2*time.Second, 20*time.Millisecond, c.other)
		c.wantAll()
		if e := c.last(connection.EventResumed); e.DeafFrom.After(cut) || e.DeafTo.Sub(cut) < merge.MaxBehind {
			t.Errorf("cut at %s; %v", cut.Format(clock), e)
		}
	})
}

// When the held messages reach their limit, there is no proof yet that the other server is the better one.
func TestMainLineIsBehindByTooMuch(t *testing.T) {
	testenv.NeedAll(t)
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 20*time.Millisecond)
		cut := time.Now()
		const size = 1 << 19
		for range merge.MaxHeld/size + 5 {
			c.sendPadded(size, c.other)
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		if e := c.last(connection.EventLinesDiffer); e.DeafFrom.After(cut) || e.Dropped.Messages < merge.MaxHeld/size || strings.Contains(c.kinds(), "lost") {
			t.Errorf("events %s; %v", c.kinds(), e)
		}
	})
}

// The route to the second server stalls, and then brings its old messages. They are not mistaken for new ones.
func TestSecondLineIsBehind(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(5*time.Second, 50*time.Millisecond)
		first := len(c.sent)
		c.feed(20*time.Second, 50*time.Millisecond, c.peer)
		if e := c.last(connection.EventLinesDiffer); e.Err != connection.ErrSecondBehind || e.Server != "nats://other:4222" {
			t.Errorf("event %v", e)
		}
		for n := first; n < len(c.sent); n++ {
			c.other.conn(0).send(fmt.Sprintf("MSG s 1 %d\r\n%d\r\n", len(fmt.Sprint(n)), n))
		}
		c.feed(2*merge.MaxBehind, 50*time.Millisecond)
		c.wantAll()
		c.wantKinds("the route works again", "connected, protected, lines differ, protected")
	})
}

func TestSecondServerFails(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 20*time.Millisecond)
		c.net.Cut("other:4222")
		c.feed(3*time.Second, 20*time.Millisecond)
		c.wantKinds("cut", "connected, protected, unprotected")
		c.net.Heal("other:4222")
		c.feed(5*time.Second, 20*time.Millisecond)
		c.wantKinds("healed", "connected, protected, unprotected, protected")
		c.wantAll()
	})
}

func TestAlwaysWithoutACluster(t *testing.T) {
	pairOfBrokers(t, Config{}, func(r *rig, other *peer) {
		for range 2 {
			if _, err := r.client.SubscribeOn(Always, "s", "", func(*wire.Op) {}, nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		r.wantKinds("two subscriptions", "connected, unprotected")
		if e := r.last(connection.EventUnprotected); e.Err != connection.ErrNoCluster || other.count() != 0 {
			t.Errorf("event %v, %d connections to the other server", e, other.count())
		}
	})
}

// Only subscriptions with Always are at the second server. It is left 2 s after the last of them.
func TestScopeOfSecondLine(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, Always, func(c *twoServers) {
		c.subscribe(OnDoubt, "plain")
		c.subscribe(OnLeave, "requested")
		c.feed(time.Second, 10*time.Millisecond)
		c.stall(550 * time.Millisecond)
		c.feed(3*time.Second, 10*time.Millisecond)
		if got, want := c.other.conn(0).told(), []string{"CONNECT", "SUB s 1", "SUB plain 2", "UNSUB 2 0"}; !slices.Equal(got, want) {
			t.Errorf("the second server got %q, want %q", got, want)
		}
		c.wantAll()
		if err := c.client.Unsubscribe(c.sid, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2100 * time.Millisecond)
		if s := c.client.Status(); c.other.open() != 0 || s.Protection != connection.ProtectionOff {
			t.Errorf("%d open connections, status %+v", c.other.open(), s)
		}
	})
}

// A subscription with a maximum ends after that many messages of both lines together.
func TestMaximumOnTwoLines(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		if err := c.client.Unsubscribe(c.sid, 150); err != nil {
			t.Fatal(err)
		}
		c.subscribe(Always, "t") // keeps the second line open
		c.feed(time.Second, 10*time.Millisecond)
		c.net.Vanish(address)
		c.feed(time.Second, 10*time.Millisecond)
		if missed := c.missed(); len(missed) != 50 || missed[0] != 150 {
			t.Errorf("missed %v", missed)
		}
		if ops := c.other.conn(0).told(); ops[len(ops)-1] != "UNSUB 1 0" || len(ops) != 4 {
			t.Errorf("the second server got %q", ops)
		}
	})
}

// A reply goes to the server that works, while a published message waits for the next connection.
func TestReplyInDoubt(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		reply := func(text string) {
			if err := c.client.Reply(c.t.Context(), "inbox", nil, []byte(text), false); err != nil {
				t.Fatal(err)
			}
		}
		c.feed(time.Second, 10*time.Millisecond)
		reply("before")
		time.Sleep(10 * time.Millisecond)
		c.net.Vanish(address)
		c.feed(200*time.Millisecond, 10*time.Millisecond)
		reply("PING\r\n")
		time.Sleep(10 * time.Millisecond)
		if got, err := c.other.conn(0).payloads(); err != nil || !slices.Equal(got, []string{"PING\r\n"}) {
			t.Errorf("the second server got %q, %v", got, err)
		}
	})
}

// The second line can still deliver when a doubt has ended. The server that does not bring a request may be dead.
func TestReplyAfterFalseDoubt(t *testing.T) {
	for _, name := range []string{"main server", "second server"} {
		for _, work := range []time.Duration{10 * time.Millisecond, 400 * time.Millisecond} {
			t.Run(fmt.Sprintf("%s, after %v", name, work), func(t *testing.T) {
				withTwoServers(t, Config{Heartbeat: heartbeat.Within(time.Hour)}, Always, func(c *twoServers) {
					c.feed(time.Second, 10*time.Millisecond)
					c.stall(1500 * time.Millisecond)
					time.Sleep(1700 * time.Millisecond)
					survivor, dead := c.peer, c.other
					if name == "second server" {
						survivor, dead = dead, survivor
					}
					c.net.Vanish(dead.addr)
					survivor.conn(0).send("MSG s " + c.sid + " inbox 7\r\nrequest\r\n")
					time.Sleep(work)
					if !slices.Contains(c.received(), "request") {
						c.t.Error("the request has not arrived")
					}
					testenv.Must(c.t, c.client.Reply(c.t.Context(), "inbox", nil, []byte("reply"), c.isFromSpare.Load()))
					time.Sleep(10 * time.Millisecond)
					if got, err := survivor.conn(0).payloads(); err != nil || !slices.Equal(got, []string{"reply"}) {
						c.t.Errorf("the server of the request got %q, %v", got, err)
					}
				})
			})
		}
	}
}

// The doubt ends before the reply, but the main server has not sent the request.
func TestReplyToAHeldRequest(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.stall(200 * time.Millisecond)
		c.other.conn(0).send("MSG s " + c.sid + " inbox 7\r\nrequest\r\n")
		time.Sleep(400 * time.Millisecond)
		testenv.Must(c.t, c.client.Reply(c.t.Context(), "inbox", nil, []byte("reply"), c.isFromSpare.Load()))
		time.Sleep(10 * time.Millisecond)
		if got, err := c.other.conn(0).payloads(); err != nil || len(got) != 1 {
			t.Errorf("the second server got %q, %v", got, err)
		}
	})
}

// With allow_responses, a server refuses the reply to a request that it has not sent.
func TestOtherRepliesStayOnTheOwnLine(t *testing.T) {
	withTwoServers(t, Config{Heartbeat: heartbeat.Within(time.Hour)}, Always, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.stall(1500 * time.Millisecond)
		time.Sleep(1700 * time.Millisecond)
		c.other.conn(0).send("MSG s " + c.sid + " inbox 7\r\nrequest\r\n")
		time.Sleep(10 * time.Millisecond)
		if !c.isFromSpare.Load() {
			t.Error("the second line has not delivered the request")
		}
		testenv.Must(c.t, c.client.Reply(c.t.Context(), "inbox", nil, []byte("earlier job"), false))
		time.Sleep(10 * time.Millisecond)
		if got, err := c.peer.conn(0).payloads(); err != nil || len(got) != 1 {
			t.Errorf("the own server got %q, %v", got, err)
		}
	})
}

func TestCloseWithTwoLines(t *testing.T) {
	for after := time.Duration(0); after < 2*time.Second; after += 150 * time.Millisecond {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.feed(400*time.Millisecond, 20*time.Millisecond)
			c.net.Vanish(address)
			c.feed(after, 20*time.Millisecond)
			if err := c.client.Close(); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
			if n := c.other.open(); n != 0 {
				t.Errorf("after %v: %d connections are open", after, n)
			}
		})
	}
}

const lameDuckInfo = `INFO {"headers":true,"ldm":true}` + "\r\n"

// The second server has stopped answering, but is not stale yet. The client must not leave a working server for it.
func TestLameDuckWithSilentSecondServer(t *testing.T) {
	for _, lines := range []Lines{Always, OnDoubt} {
		withTwoServers(t, Config{}, lines, func(c *twoServers) {
			c.feed(time.Second, 10*time.Millisecond)
			if lines == Always {
				c.net.Vanish(c.other.addr)
			}
			c.peer.conn(0).send(lameDuckInfo)
			for c.client.Status().SecondLine == "" {
				c.feed(10*time.Millisecond, 10*time.Millisecond)
			}
			c.feed(50*time.Millisecond, 10*time.Millisecond)
			c.net.Vanish(c.other.addr)
			c.feed(5*time.Second, 10*time.Millisecond)
			c.wantAll()
			if kinds := c.kinds(); strings.Contains(kinds, "lost") {
				t.Errorf("events %s", kinds)
			}
		})
	}
}

// The program delays the reader of the second line while that becomes the main one. Its server is not to blame.
func TestSlowProgramAtFailover(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second} {
		var isSlow atomic.Bool
		cfg := Config{AttemptTimeout: timeout, AfterRead: func() {
			if isSlow.Swap(false) {
				time.Sleep(6 * time.Second)
			}
		}}
		withTwoServers(t, cfg, Always, func(c *twoServers) {
			c.net.Delay(c.other.addr, 20*time.Millisecond)
			c.feed(time.Second, 10*time.Millisecond)
			c.peer.conn(0).nc.Close()
			time.Sleep(5 * time.Millisecond)
			isSlow.Store(true)
			c.feed(8*time.Second, 10*time.Millisecond)
			c.wantAll()
			if e := c.last(connection.EventResumed); e.Deaf() != 0 {
				t.Errorf("event %v", e)
			}
		})
	}
}

// The supervisor waits for a slow program, and the connection ends meanwhile. The rig checks the order of the events.
func TestEventOrderWithSlowProgram(t *testing.T) {
	withTwoServers(t, Config{AfterRead: func() { time.Sleep(4 * time.Second) }}, OnDoubt, func(c *twoServers) {
		c.net.Cut(c.other.addr)
		c.subscribe(Always, "t")
		c.feed(time.Second, time.Second)
		c.peer.conn(0).nc.Close()
		c.publish("the write fails")
		time.Sleep(5 * time.Second)
	})
}

// The last subscription ends, and with it the second line, shortly after that has sent a reply.
func TestSettleAfterReplyOnSecondLine(t *testing.T) {
	for _, isCut := range []bool{false, true} {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.feed(time.Second, 10*time.Millisecond)
			c.stall(300 * time.Millisecond)
			c.feed(100*time.Millisecond, 10*time.Millisecond)
			if isCut {
				c.net.Cut(c.other.addr)
			}
			if err := c.client.Reply(c.t.Context(), "inbox", nil, nil, false); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(10*time.Millisecond, func() { c.client.Unsubscribe(c.sid, 0) })
			err := c.client.Settle(c.t.Context())
			if e, ok := errors.AsType[*connection.InterruptedError](err); ok != isCut || ok && e.Loss == nil {
				t.Errorf("cut: %t, got %#v", isCut, err)
			}
		})
	}
}

// The second server refuses many subscriptions. Each of them stays on the main line, and is sent again at a failover.
func TestSecondServerRefusesSubscriptions(t *testing.T) {
	testenv.NeedAll(t)
	const n = 20000 // a search through all subscriptions for each refusal would take many seconds
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		var refusals strings.Builder
		for i := range n {
			c.subscribe(Always, fmt.Sprint("t", i))
			fmt.Fprintf(&refusals, "-ERR 'Permissions Violation for Subscription to \"t%d\"'\r\n", i)
		}
		c.feed(time.Second, 100*time.Millisecond)
		second := c.other.conn(0)
		second.send(refusals.String())
		c.feed(time.Second, 100*time.Millisecond)
		c.wantKinds("refused", "connected, protected, unprotected")
		c.peer.conn(0).nc.Close()
		c.feed(time.Second, 100*time.Millisecond)
		c.wantAll()
		if got, want := len(second.told()), len([]string{"CONNECT", "SUB s"})+2*n; got != want {
			t.Errorf("the second server got %d operations, want %d", got, want)
		}
	})
}
