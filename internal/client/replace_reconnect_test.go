package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/auth"
	"vigil/connection"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

func TestResubscribesBeforeResumed(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		got := make(chan string, 10)
		handler := func(op *wire.Op) { got <- string(op.Payload()) }
		for _, s := range [][2]string{{"a", ""}, {"b", "q"}, {"c", ""}} {
			if _, err := r.client.Subscribe(s[0], s[1], handler); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.client.Unsubscribe("3", 0); err != nil {
			t.Fatal(err)
		}
		r.net.Vanish(address)
		time.Sleep(3 * time.Second)
		if _, err := r.client.Subscribe("d", "", handler); err != nil { // while away
			t.Fatal(err)
		}
		r.peer.start()
		for len(got) == 0 {
			time.Sleep(time.Second)
			r.client.Publish(r.t.Context(), "a", "", nil, []byte("x"))
		}
		c := r.peer.inUse() // an attempt that began before the start may have connected, too
		want := []string{"CONNECT", "SUB a 1", "SUB b q 2", "SUB d 4"}
		if told := c.told()[:4]; !slices.Equal(told, want) {
			t.Errorf("the new connection got %q, want %q", told, want)
		}
		r.wantKinds("afterwards", "connected, suspect, lost, resumed")
	})
}

func TestDeafWindowIsExact(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.net.Delay(address, 10*time.Millisecond)
		time.Sleep(time.Minute)
		heard := r.client.Status().LastHeard
		r.peer.stop() // attempts are refused
		time.Sleep(time.Minute)
		r.peer.start()
		time.Sleep(10 * time.Second)
		e := r.last(connection.EventResumed)
		if want := heard.Add(-20 * time.Millisecond); !e.DeafFrom.Equal(want) {
			t.Errorf("deaf from %v, want a round trip before the last byte came, %v", e.DeafFrom, want)
		}
		// The last attempt's dial took a round trip, INFO half of one, and
		// the login and the subscriptions one each.
		attempt := r.last(connection.EventRetrying).Next
		if d := e.DeafTo.Sub(attempt); d < 50*time.Millisecond || d > 70*time.Millisecond {
			t.Errorf("deaf to %v after the attempt, want its PONG", d)
		}
		if !e.At.Equal(e.DeafTo) || e.Deaf() < time.Minute {
			t.Errorf("event %+v", e)
		}
	})
}

func TestReconnectsWithoutLimit(t *testing.T) {
	t.Parallel()
	bubble(t, Config{}, func(r *rig) {
		r.peer.stop() // refused from now on
		outage := testenv.Pick(time.Hour, 6*time.Hour, 24*time.Hour)
		time.Sleep(outage)
		if s := r.client.Status(); s.State != connection.StateReconnecting || s.Attempt < int(outage.Seconds())/2 {
			t.Errorf("%v later: state %v, attempt %d", outage, s.State, s.Attempt)
		}
		for _, e := range r.all() {
			if e.Kind != connection.EventRetrying {
				continue
			}
			if wait := e.Next.Sub(e.At); wait > 2*time.Second {
				t.Fatalf("attempt %d waits %v, more than %v", e.Attempt, wait, 2*time.Second)
			}
			if e.Attempt > 1 && !strings.Contains(e.String(), "connection refused") {
				t.Fatalf("event %v", e)
			}
		}
		r.peer.start()
		time.Sleep(10 * time.Second)
		if s := r.client.Status(); s.State != connection.StateConnected {
			t.Errorf("state %v", s.State)
		}
	})
}

func TestTriesOtherServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.info.ConnectURLs = []string{"other:4222", "nats://bad url", address}
		r.peer.start()
		other := newPeer(t, r.net)
		other.addr, other.info.ServerID = "other:4222", "O"
		other.start()
		r.connect(Config{})
		r.net.Vanish(address)
		time.Sleep(5 * time.Second)
		if e := r.last(connection.EventResumed); e.Server != "nats://other:4222" || e.Attempt != 1 {
			t.Errorf("event %v, attempt %d", e, e.Attempt)
		}
		r.peer.start()
		r.end()
		other.stop()
	})
}

func TestLameDuckMovesOn(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.peer.conn(0).send("INFO {\"ldm\":true} \r\n")
		r.wantKinds("with nowhere to go", "connected, lame duck")
		other := newPeer(t, r.net)
		other.addr, other.info.ServerID = "other:4222", "O"
		other.start()
		r.peer.conn(0).nc.Close()
		time.Sleep(time.Second)
		r.net.Delay(address, 20*time.Millisecond)
		lameDuck := r.peer.inUse()
		lameDuck.send(`INFO {"headers":true,"ldm":true,"connect_urls":["other:4222"]}` + "\r\n")
		const messages = 600
		for range messages {
			r.publish("x")
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		if e := r.last(connection.EventLost); e.Loss.Cause != connection.CauseLameDuck || e.Unconfirmed.Messages != 0 {
			t.Errorf("event %v, want that it is left with all confirmed", e)
		}
		r.flush()
		here, _ := lameDuck.payloads()
		there, _ := other.conn(0).payloads()
		if len(here) == 0 || len(there) == 0 || len(here)+len(there) != messages {
			t.Errorf("%d messages reached the lame duck and %d the other, want %d in all", len(here), len(there), messages)
		}
		if e := r.last(connection.EventResumed); e.Server != "nats://other:4222" {
			t.Errorf("event %v", e)
		}
		r.client.Close()
		other.stop()
	})
}

func TestSubscribeDuringTheLogin(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.peer.conn(0).nc.Close()
		r.net.Delay(address, 100*time.Millisecond)
		for r.peer.count() == 1 {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(350 * time.Millisecond) // the subscriptions are being restored
		if _, err := r.client.Subscribe("s", "", func(*wire.Op) {}); err != nil {
			t.Fatal(err)
		}
		if _, err := r.client.Subscribe("gone", "", func(*wire.Op) {}); err != nil {
			t.Fatal(err)
		}
		if err := r.client.Unsubscribe("2", 0); err != nil {
			t.Fatal(err)
		}
		r.publish("x")
		if s := r.client.Status().State; s != connection.StateReconnecting {
			t.Fatalf("state %v, the test is about the greeting", s)
		}
		r.flush()
		want := []string{"CONNECT", "SUB s 1", "SUB gone 2", "UNSUB 2 0", "PUB s"}
		if told := r.peer.conn(1).told(); !slices.Equal(told, want) {
			t.Errorf("told %q, want %q", told, want)
		}
	})
}

func TestUnsubscribeAfterMaxIsRestoredWithTheRest(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		got := 0
		sid, err := r.client.Subscribe("s", "workers", func(*wire.Op) { got++ })
		if err != nil {
			t.Fatal(err)
		}
		if err := r.client.Unsubscribe(sid, 5); err != nil {
			t.Fatal(err)
		}
		r.publish("1", "2")
		r.flush()
		r.peer.conn(0).nc.Close()
		time.Sleep(10 * time.Second)
		r.publish("3", "4", "5", "6")
		r.flush()
		if told := r.peer.conn(1).told()[:3]; !slices.Equal(told, []string{"CONNECT", "SUB s workers 1", "UNSUB 1 3"}) {
			t.Errorf("told %q", told)
		}
		if n := r.client.Stats().Unknown; got != 5 || n != 1 {
			t.Errorf("%d messages handled and %d passed over, want 5 and 1", got, n)
		}
	})
}

// The broker counts from the latest SUB. So the UNSUB after a reconnect has
// only the remaining number.
func TestUnsubscribeAfterMaxCountsFromTheSubscribe(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		sid, err := r.client.Subscribe("s", "workers", func(*wire.Op) {})
		if err != nil {
			t.Fatal(err)
		}
		r.publish("1", "2")
		r.flush()
		r.peer.conn(0).nc.Close()
		time.Sleep(10 * time.Second)
		r.publish("3")
		r.flush()
		if err := r.client.Unsubscribe(sid, 5); err != nil {
			t.Fatal(err)
		}
		if told := r.peer.conn(1).told(); told[len(told)-1] != "UNSUB 1 3" {
			t.Errorf("told %q, want that the subscription ends after the third message since its SUB", told)
		}
	})
}

// The server gets no maximum outside of a queue group: see serverMax.
func TestClientCountsToTheMaximum(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		got := 0
		sid, err := r.client.Subscribe("s", "", func(*wire.Op) { got++ })
		if err != nil {
			t.Fatal(err)
		}
		if err := r.client.Unsubscribe(sid, 3); err != nil {
			t.Fatal(err)
		}
		r.publish("1")
		r.flush()
		r.peer.conn(0).nc.Close()
		time.Sleep(10 * time.Second)
		r.publish("2", "3", "4")
		r.flush()
		r.flush() // the UNSUB follows the last message
		ops := slices.Concat(r.peer.conn(0).told(), r.peer.conn(1).told())
		ops = slices.DeleteFunc(ops, func(op string) bool { return op == "PUB s" })
		if want := []string{"CONNECT", "SUB s 1", "CONNECT", "SUB s 1", "UNSUB 1 0"}; got != 3 || !slices.Equal(ops, want) {
			t.Errorf("%d messages and %q, want 3 and %q", got, ops, want)
		}
	})
}

// After a connection that lasted long, the waits begin with the shortest again.
func TestWaitsStartAgain(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		for i := range 20 {
			time.Sleep(10 * time.Second)
			r.peer.conn(i).nc.Close()
			time.Sleep(time.Second)
			if e := r.last(connection.EventRetrying); e.Next.Sub(e.At) > DefaultRetryBase {
				t.Fatalf("loss %d: %v", i, e)
			}
		}
	})
}

func TestFirstConnectFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		_, err := Connect(t.Context(), "nats://user:secret@broker:4222", r.config(Config{}))
		if err == nil || err.Error() != "connect nats://broker:4222: connection refused; is a broker listening there?" {
			t.Errorf("error %v", err)
		}
		_, err = Connect(t.Context(), "broker,other:1", r.config(Config{}))
		if ce, ok := errors.AsType[*connection.ConnectError](err); !ok || len(ce.Servers) != 2 || strings.Count(err.Error(), "\n") != 2 {
			t.Errorf("error %v", err)
		}
		r.wantKinds("two failed Connects", "closed, closed")
	})
}

func TestKeepTrying(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		_, err := Connect(ctx, "broker,other:1", r.config(Config{KeepTrying: true}))
		ce, ok := errors.AsType[*connection.ConnectError](err)
		if !ok || len(ce.Servers) != 2 || time.Since(start) != time.Minute {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
		time.AfterFunc(time.Hour, func() { r.peer.start() })
		r.connect(Config{KeepTrying: true})
		if d := time.Since(start) - time.Minute; d < time.Hour || d > time.Hour+10*time.Second {
			t.Errorf("connected after %v", d)
		}
		r.end()
	})
}

// One server is overloaded and does not confirm the subscriptions, and another one closes each connection at that
// point. The client tries both until one works.
func TestServersThatFailAtTheSubscriptions(t *testing.T) {
	pairOfBrokers(t, Config{}, func(r *rig, other *peer) {
		if _, err := r.client.Subscribe("s", "", func(*wire.Op) {}); err != nil {
			t.Fatal(err)
		}
		r.flush()
		for p, ends := range map[*peer]bool{r.peer: false, other: true} {
			p.mu.Lock()
			p.script = func(c *peerConn) {
				c.send(string(wire.AppendInfo(nil, &p.info)))
				buf := make([]byte, 4096)
				for {
					n, err := c.nc.Read(buf)
					subscribes := strings.Contains(string(buf[:n]), "SUB ")
					switch {
					case err != nil || subscribes && ends:
						return
					case !subscribes && ends:
						c.send(wire.PongLine)
					}
				}
			}
			p.mu.Unlock()
		}
		r.peer.conn(0).nc.Close()
		time.Sleep(time.Minute)
		if s := r.client.Status(); s.State != connection.StateReconnecting {
			t.Fatalf("state %v, events %s", s.State, r.kinds())
		}
		r.peer.mu.Lock()
		r.peer.script = nil
		r.peer.mu.Unlock()
		time.Sleep(30 * time.Second)
		r.wantKinds("a server is well again", "connected, lost, resumed")
	})
}

// The context of a method that fetches credentials ends with its attempt. The method does not delay
// the next one.
func TestAuthThatBlocks(t *testing.T) {
	asked := 0
	method := func(ctx context.Context, _ string) (auth.Identity, error) {
		if asked++; asked < 3 {
			<-ctx.Done()
			return auth.Identity{Source: "a server of tokens"}, ctx.Err()
		}
		return auth.Identity{Token: "t"}, nil
	}
	start := time.Duration(0)
	bubble(t, Config{Auth: method, KeepTrying: true}, func(r *rig) {
		if start = time.Since(r.client.base); asked != 3 || start > 20*time.Second {
			t.Errorf("asked %d times, connected after %v", asked, start)
		}
	})
}

func TestCloseAtAnyTime(t *testing.T) {
	for name, harm := range map[string]func(r *rig){
		"connected": func(*rig) {},
		"suspect":   func(r *rig) { r.net.Cut(address); time.Sleep(1500 * time.Millisecond) },
		"waiting":   func(r *rig) { r.peer.stop(); time.Sleep(time.Minute + time.Millisecond) },
		"dialling":  func(r *rig) { r.net.Vanish(address); time.Sleep(time.Minute) },
		"greeting":  func(r *rig) { r.net.Freeze(address); time.Sleep(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.peer.start()
				r.connect(Config{})
				harm(r)
				at := time.Now()
				if err := r.client.Close(); err != nil {
					t.Error(err)
				}
				if !time.Now().Equal(at) {
					t.Errorf("Close took %v", time.Since(at))
				}
				if err := r.client.Publish(t.Context(), "s", "", nil, nil); err != connection.ErrClosed {
					t.Errorf("publish: %v", err)
				}
				if err := r.client.Flush(t.Context()); err != connection.ErrClosed {
					t.Errorf("flush: %v", err)
				}
				if _, err := r.client.Subscribe("s", "", nil); err != connection.ErrClosed {
					t.Errorf("subscribe: %v", err)
				}
				if s := r.client.Status().State; s != connection.StateClosed || r.client.Close() != nil {
					t.Errorf("state %v", s)
				}
				all := r.all()
				if k := all[len(all)-1].Kind; k != connection.EventClosed {
					t.Errorf("last event %v", k)
				}
				r.net.Thaw(address)
				r.net.Heal(address)
				r.peer.stop()
			})
		})
	}
}

func TestCloseFromOnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.start()
		var cl *Client
		cfg := Config{Dial: r.net.DialContext, OnEvent: func(e connection.Event) {
			if e.Kind == connection.EventLost || e.Kind == connection.EventClosed {
				cl.Close()
			}
		}}
		var err error
		if cl, err = Connect(t.Context(), address, cfg); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		r.peer.stop()
		<-cl.eventLoop.ended
		if took := time.Since(start); took != 0 { // Close would wait for the callback that called it
			t.Errorf("it took %v", took)
		}
	})
}
