package client

import (
	"net"
	"slices"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/client/search"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
	"vigil/internal/wire"
)

// mutedAtSubs makes the peer answer no PING after the login. The test sends the answers.
type mutedAtSubs struct {
	net.Conn
	peer   *peer
	writes int
}

func (c *mutedAtSubs) Write(p []byte) (int, error) {
	c.writes++
	if c.writes == 2 {
		c.peer.mu.Lock()
		c.peer.conns[len(c.peer.conns)-1].mute = true
		c.peer.mu.Unlock()
	}
	return c.Conn.Write(p)
}

// racing is a client whose two connections have the SUBs of beginRestart, and no answer.
type racing struct {
	*rig
	winner, loser *peerConn
	received      <-chan string
}

func (r *rig) muteAtSubs(nc net.Conn) net.Conn { return &mutedAtSubs{Conn: nc, peer: r.peer} }

// withEachWinner runs a test once for each connection of a subRace.
func withEachWinner(t *testing.T, test func(t *testing.T, r racing)) {
	for i, name := range []string{"first wins", "second wins"} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := racing{rig: newRig(t)}
				r.received = r.beginRestart(Config{}, r.muteAtSubs, r.muteAtSubs)
				defer r.end()
				time.Sleep(7 * time.Second)
				r.winner, r.loser = r.peer.conn(1+i), r.peer.conn(2-i)
				test(t, r)
			})
		})
	}
}

// confirm lets the winner answer.
func (r racing) confirm() {
	r.winner.set(false, false)
	r.winner.send(wire.PongLine)
	r.last(connection.EventResumed)
}

func wantOp(t *testing.T, c *peerConn, op string) {
	t.Helper()
	if ops := c.told(); !slices.Contains(ops, op) {
		t.Errorf("no %q among %q", op, ops)
	}
}

const (
	newsMsg   = "MSG s 1 4\r\nnews\r\n"
	jobMsg    = "MSG jobs 2 3\r\njob\r\n"
	lastPongs = wire.PongLine + wire.PongLine // for a loser's SUBs and UNSUBs
)

func TestRaceKeepsJobsAndRepeatsNothing(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		r.publish("queued")
		r.winner.send(newsMsg)
		wantOp(t, r.loser, "UNSUB 2 0")
		r.loser.send(newsMsg + jobMsg + lastPongs)
		r.wantKinds("the loser's PONG confirms nothing", "connected, lost")
		r.confirm()
		time.Sleep(3 * time.Second)

		wantReceived(t, r.received, "news", "job", "queued")
		r.wantKinds("one outage", "connected, lost, resumed")
		if deaf := r.last(connection.EventResumed).Deaf(); deaf < 7*time.Second {
			t.Errorf("the deaf window of %v ends before the winner's PONG", deaf)
		}
		if !r.peer.ended(r.loser) {
			t.Error("the loser is still open")
		}
	})
}

func TestRaceFollowsChangesOfSubscriptions(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		if _, err := r.client.Subscribe("new", "", nil); err != nil {
			t.Fatal(err)
		}
		if err := r.client.Unsubscribe("1", 0); err != nil {
			t.Fatal(err)
		}
		r.confirm()
		wantOp(t, r.winner, "SUB new 3")
		wantOp(t, r.winner, "UNSUB 1 0")
	})
}

func TestRaceIsNotWonByAFailure(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		r.loser.send(wire.PingLine + "-ERR 'User Authentication Expired'\r\n")
		r.loser.nc.Close()
		time.Sleep(time.Second)
		r.confirm()
		r.winner.send(newsMsg)
		wantReceived(t, r.received, "news")
	})
}

func TestRaceReportsARefusalOnce(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		const refusal = "-ERR 'Permissions Violation for Subscription to \"s\"'\r\n"
		r.winner.send(refusal)
		r.confirm()
		r.loser.send(refusal + lastPongs)
		if err, n := r.last(connection.EventResumed).Err, r.client.Refusals(); err == nil || n != 1 {
			t.Errorf("resumed with the error %v and %d refusals, want one", err, n)
		}
	})
}

func TestReconnectAfterTheWinnerFails(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		r.winner.send(newsMsg)
		r.winner.nc.Close()
		time.Sleep(2 * time.Second)
		r.loser.send(newsMsg + jobMsg)
		wantReceived(t, r.received, "news", "job")
		r.wantKinds("one outage", "connected, lost, resumed")
	})
}

func TestDrainWaitsForTheLoser(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		r.confirm()
		time.AfterFunc(3*time.Second, func() { r.loser.send(jobMsg + lastPongs) })
		drain := func(sid string) {
			testenv.Must(t, r.client.SendUnsub(sid))
			testenv.Must(t, r.client.AwaitArrival(t.Context()))
		}
		drain("1") // it is in no queue group, and need not wait
		wantReceived(t, r.received)
		drain("2")
		wantReceived(t, r.received, "job")
	})
}

func TestSilentLoserIsClosed(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		r.confirm()
		time.Sleep(search.SecondTimeout + progressInterval)
		if !r.peer.ended(r.loser) {
			t.Error("the loser is still open")
		}
	})
}

// The winner's server has not counted the loser's job. Without an UNSUB, it would send one job too many.
func TestLoserCountsForTheMaximum(t *testing.T) {
	withEachWinner(t, func(t *testing.T, r racing) {
		if err := r.client.Unsubscribe("2", 2); err != nil {
			t.Fatal(err)
		}
		r.confirm()
		r.loser.send(jobMsg)
		wantReceived(t, r.received, "job")
		r.winner.send(jobMsg)
		wantReceived(t, r.received, "job")
		wantOp(t, r.winner, "UNSUB 2 0")
	})
}

func TestCloseEndsBothAttempts(t *testing.T) {
	for _, hasWinner := range []bool{false, true} {
		withEachWinner(t, func(t *testing.T, r racing) {
			if hasWinner {
				r.confirm()
			}
			r.wantQuickClose()
		})
	}
}

func TestCloseBeforeTheSecondAttempt(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.beginRestart(Config{}, r.muteAtSubs)
		defer r.end()
		time.Sleep(3 * time.Second)
		r.wantQuickClose()
	})
}

func (r *rig) wantQuickClose() {
	r.t.Helper()
	began := time.Now()
	err := r.client.Close()
	if took, open := time.Since(began), r.peer.open(); err != nil || took > 0 || open > 0 {
		r.t.Errorf("Close: error %v, took %v, left %d connections", err, took, open)
	}
}

// The spare line has brought all messages until its server falls silent, too. The deaf window must not stay empty.
func TestSecondAttemptAfterASpareLineWithSubscriptions(t *testing.T) {
	withTwoServers(t, Config{AttemptTimeout: 15 * time.Second}, Always, func(c *twoServers) {
		c.feed(3*time.Second, 10*time.Millisecond)
		c.other.inUse().set(true, true)
		silentAt := time.Now()
		c.peer.inUse().nc.Close()
		time.Sleep(7 * time.Second)
		e := c.last(connection.EventResumed)
		if e.DeafFrom.After(silentAt) || e.DeafTo.Before(silentAt.Add(search.SecondAfter)) {
			t.Errorf("the deaf window is %v to %v after the silence began", e.DeafFrom.Sub(silentAt), e.DeafTo.Sub(silentAt))
		}
		c.feed(3*time.Second, 10*time.Millisecond)
		if missed := c.missed(); len(missed) > 0 {
			t.Errorf("missed %v", missed)
		}
	})
}

// A loser that does not get its UNSUBs takes messages of the group after the deaf window.
func TestOpenLoserPutsQueueGroupsAtRisk(t *testing.T) {
	for _, tc := range []struct {
		name     string
		prepare  func(racing)
		isAtRisk bool
	}{
		{"silent loser", func(racing) {}, true},
		{"loser has left", func(r racing) { r.loser.send(lastPongs) }, false},
		{"no queue group", func(r racing) { _ = r.client.Unsubscribe("2", 0) }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withEachWinner(t, func(t *testing.T, r racing) {
				r.winner.send(newsMsg)
				wantOp(t, r.loser, "UNSUB 2 0")
				tc.prepare(r)
				time.Sleep(time.Second)
				r.confirm()
				if got := r.last(connection.EventResumed).QueueGroupsAtRisk; got != tc.isAtRisk {
					t.Errorf("QueueGroupsAtRisk is %v, want %v", got, tc.isAtRisk)
				}
			})
		})
	}
}
