package client

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/liveness"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// said returns the operations of a connection, all of them.
func (c *peerConn) said() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.ops...)
}

func mutualBubble(t *testing.T, test func(r *rig)) {
	bubbleOf(t, Config{NoStandby: true}, func(p *peer) { p.info.GitCommit, p.info.ServerID, p.info.ClientID = wire.VigilMark, "NVIGIL", 7 }, test)
}

func TestMutualIsNegotiated(t *testing.T) {
	mutualBubble(t, func(r *rig) {
		time.Sleep(time.Second)
		said := r.peer.conn(0).said()
		if want := `"mutual_ms":3600`; !strings.Contains(said[0], want) || strings.Contains(said[0], `"was"`) {
			t.Errorf("said %s, want %s and no connection before", said[0], want)
		}
		if last := said[len(said)-1]; last != "PING 900" {
			t.Errorf("the probe was %q, want the age of the silence", last)
		}
	})
	bubble(t, Config{}, func(r *rig) {
		time.Sleep(10 * time.Second)
		r.flush()
		for _, op := range r.peer.conn(0).said() {
			if strings.Contains(op, "mutual") || strings.HasPrefix(op, "PING ") {
				t.Errorf("nats-server got %s", op)
			}
		}
	})
}

// The network to the broker is cut, and the broker continues to send.
func TestBrokerReportsThatItReceivesNothing(t *testing.T) {
	mutualBubble(t, func(r *rig) {
		time.Sleep(time.Minute)
		r.net.CutTo(address)
		start := time.Now()
		c := r.peer.conn(0)
		for i := 0; r.client.Status().State == connection.StateConnected && i < 200; i++ {
			c.send("+OK\r\n")
			if i%20 == 19 {
				c.send(fmt.Sprintf("PING %d\r\n", time.Since(start).Milliseconds()))
			}
			time.Sleep(100 * time.Millisecond)
		}
		lost := r.last(connection.EventLost).Loss
		if lost.Cause != connection.CauseUnheard || !lost.Cause.Stale() || lost.PeerHeard.Before(start.Add(-time.Millisecond)) || lost.PeerHeard.After(start.Add(time.Millisecond)) {
			t.Errorf("loss %+v", lost)
		}
		if took := lost.At.Sub(start); took > 2*r.client.maxPingInterval()+2*time.Second {
			t.Errorf("known after %v", took)
		}
		if want := "stale connection, server sends, but receives nothing from us (it reports that our last data arrived "; !strings.HasPrefix(lost.Error(), want) {
			t.Errorf("text %q", lost)
		}
		r.net.Heal(address)
		time.Sleep(5 * time.Second)
	})
}

// After a cut of 5 s, the broker's data arrives first. TCP may need as long again to send our PINGs, so the broker's true
// reports show no new fault. A later one does, even after a silence of an hour.
func TestReportsAfterARecovery(t *testing.T) {
	for silence, lenient := range map[time.Duration]time.Duration{5 * time.Second: 5*time.Second + liveness.MaxPongWait, time.Hour: 2 * time.Minute} {
		bubbleOf(t, Config{}, func(p *peer) { p.info.GitCommit = wire.VigilMark }, func(r *rig) {
			c, cutAt := r.peer.conn(0), time.Now()
			report := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
					c.send(string(wire.AppendPing(nil, time.Since(cutAt))))
				}
			}
			c.set(true, false)
			r.net.Cut(address)
			time.Sleep(silence)
			r.net.Heal(address)
			report(liveness.MaxPongWait + lenient)
			r.wantKinds("while TCP may need time", "connected, suspect, lost, resumed")
			report(2 * time.Second)
			if e := r.last(connection.EventLost); e.Loss.Cause != connection.CauseUnheard {
				t.Errorf("%v after a silence of %v, the last loss is: %v", lenient, silence, e)
			}
		})
	}
}

// An old report of the broker, or one about a time in which the client sent nothing, does not end the connection.
func TestOldReportThatBrokerReceivesNothing(t *testing.T) {
	mutualBubble(t, func(r *rig) {
		c := r.peer.conn(0)
		for range 100 {
			c.send("PING 100000\r\n") // not true: our PINGs are answered
			time.Sleep(300 * time.Millisecond)
		}
		c.send("PING rubbish\r\n")
		time.Sleep(time.Second)
		r.wantKinds("afterwards", "connected")
	})
}

// On a congested link, the broker's report arrives late, and its PONG even later.
// The unanswered PING was then sent after the broker had made the report.
func TestLateReportIsNoReason(t *testing.T) {
	t.Parallel()
	step := testenv.Pick(1750*time.Millisecond, 500*time.Millisecond, 500*time.Millisecond)
	for ping := time.Second; ping <= 8*time.Second; ping += step {
		for pong := ping; pong <= 10*time.Second; pong += step {
			mutualBubble(t, func(r *rig) {
				c := r.peer.conn(0)
				c.set(true, false)
				mutual := 2 * r.client.maxPingInterval()
				heard, told, seen := time.Now(), time.Now(), len(c.said())
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
					now := time.Now()
					for _, op := range c.said()[seen:] {
						heard, told, seen = now, now, seen+1
						if strings.HasPrefix(op, "PING") {
							time.AfterFunc(pong, func() { c.send("PONG\r\n") })
						}
					}
					if now.Sub(told) >= mutual {
						told = now
						word := string(wire.AppendPing(nil, now.Sub(heard)))
						time.AfterFunc(ping, func() { c.send(word) })
					}
					c.send("+OK\r\n")
				}
				r.wantKinds(fmt.Sprintf("PINGs late by %v, PONGs by %v", ping, pong), "connected")
			})
		}
	}
}

func TestDirectionOfACutIsReported(t *testing.T) {
	for _, tc := range []struct {
		name  string
		heard time.Duration // after the last byte that we heard; negative for not at all
		want  bool
	}{
		{"heard our probes", 1500 * time.Millisecond, true},
		{"heard nothing either", -10 * time.Millisecond, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var heard time.Time
			var cut atomic.Bool
			answer := func(c *peerConn) {
				info := c.peer.info
				c.send(string(wire.AppendInfo(nil, &info)))
				if cut.Load() {
					ago := time.Since(heard.Add(tc.heard)).Milliseconds()
					info.ReplacedSilence = &ago
					c.send(string(wire.AppendInfo(nil, &info)))
				}
				c.read()
			}
			prepare := func(p *peer) {
				p.script = answer
				p.info.GitCommit, p.info.ServerID, p.info.ClientID = wire.VigilMark, "NVIGIL", 7
			}
			bubbleOf(t, Config{NoStandby: true}, prepare, func(r *rig) {
				time.Sleep(time.Minute)
				r.peer.conn(0).set(true, false)
				heard = r.client.Status().LastHeard
				cut.Store(true)
				time.Sleep(5 * time.Second)
				e := r.last(connection.EventResumed)
				if d := e.PeerHeard.Sub(heard.Add(tc.heard)).Abs(); e.CutFromBroker() != tc.want || d > time.Millisecond {
					t.Errorf("event %v, the broker heard us %v wrong", e, d)
				}
				if strings.Contains(e.String(), "only in the other direction") != tc.want {
					t.Errorf("event %v", e)
				}
				if said := r.peer.conn(1).said(); !strings.Contains(said[0], `"was":{"server_id":"NVIGIL","client_id":7}`) {
					t.Errorf("the new connection said %s", said[0])
				}
			})
		})
	}
}

// A broker may report impossible times at which it last received data. They must do no harm, whenever they arrive and
// however often.
func TestImpossibleReportsOfTheBroker(t *testing.T) {
	for _, ago := range []string{"-1", "-9223372036854775808", "9223372036854775807", "null"} {
		word := `INFO {"headers":true,"git_commit":"vigil","was_heard_ms":` + ago + "}\r\n"
		prepare := func(p *peer) {
			p.script = func(c *peerConn) {
				c.send(word)
				c.send("INFO null\r\n")
				c.peer.wg.Go(func() {
					for range 100 {
						c.send(word)
						time.Sleep(time.Millisecond)
					}
				})
				c.read()
			}
		}
		bubbleOf(t, Config{NoStandby: true}, prepare, func(r *rig) {
			for i := range 5 {
				time.Sleep(time.Second)
				r.peer.conn(i).set(true, false)
				time.Sleep(5 * time.Second)
				if e := r.last(connection.EventResumed); !e.PeerHeard.IsZero() || e.CutFromBroker() {
					t.Errorf("%s: event %v, the broker heard us %v", ago, e, e.PeerHeard)
				}
			}
		})
	}
}

func TestPongAge(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		c := r.peer.conn(0)
		c.set(true, false)
		for range 50 {
			c.send("+OK\r\n")
			time.Sleep(100 * time.Millisecond)
		}
		s := r.client.Status()
		if s.State != connection.StateConnected || s.PongAge < 3*time.Second || s.Evidence.Silence > heartbeat.Default().Idle {
			t.Errorf("status %+v", s)
		}
		c.set(false, false)
		c.send("PONG\r\nPONG\r\nPONG\r\n")
		time.Sleep(time.Millisecond)
		if age := r.client.Status().PongAge; age != 0 {
			t.Errorf("answered, and the PONG's age is %v", age)
		}
	})
}

// The clock of Go's timers does not advance while the machine is suspended.
func TestSuspendIsNoLoss(t *testing.T) {
	var asleep atomic.Int64
	bubble(t, Config{Suspended: func() time.Duration { return time.Duration(asleep.Load()) }, NoStandby: true}, func(r *rig) {
		time.Sleep(time.Minute)
		heard := r.client.Status().LastHeard
		r.net.Cut(address) // what a suspended network card does
		time.Sleep(time.Until(heard.Add(1400 * time.Millisecond)))
		asleep.Add(int64(time.Hour))
		time.Sleep(500 * time.Millisecond) // the verdict would have come
		r.net.Heal(address)
		time.Sleep(time.Minute)
		r.wantKinds("afterwards", "connected, suspect, alive")

		// A broker that vanished during the suspend is detected within one bound.
		r.net.Vanish(address)
		asleep.Add(int64(time.Hour))
		woke := time.Now()
		time.Sleep(10 * time.Second)
		if took := r.last(connection.EventLost).At.Sub(woke); took > heartbeat.Default().Bound() {
			t.Errorf("found %v after the resume", took)
		}
		r.peer.start()
	})
}

func TestRoutedProbe(t *testing.T) {
	bubble(t, Config{RoutedProbe: time.Second, NoStandby: true}, func(r *rig) {
		time.Sleep(time.Minute)
		r.wantKinds("a broker that delivers", "connected")
		c := r.peer.conn(0)
		inbox := 0
		for _, op := range c.told() {
			if strings.HasPrefix(op, "PUB _INBOX.") {
				inbox++
			} else if strings.HasPrefix(op, "PUB") {
				t.Errorf("published %s", op)
			}
		}
		if inbox < 55 || inbox > 60 {
			t.Errorf("%d probes in a minute", inbox)
		}
		if s := r.client.Status(); s.Unconfirmed != (connection.Tally{}) || r.client.Stats().OutMessages != 0 {
			t.Errorf("the probes are counted as messages: %+v", s)
		}

		c.set(false, true) // answers PINGs, delivers nothing
		time.Sleep(3 * time.Second)
		r.wantKinds("a broker that does not deliver", "connected, lost, resumed")
		lost := r.last(connection.EventLost).Loss
		if want := "stale connection, server answers PINGs, but does not deliver messages: 2 messages to ourselves in a row did not come back"; lost.Error() != want {
			t.Errorf("loss %v, want %s", lost, want)
		}
		time.Sleep(time.Minute)
		r.wantKinds("the next connection is well", "connected, lost, resumed")
	})
}
