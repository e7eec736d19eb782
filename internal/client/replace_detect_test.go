package client

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/base/errno"
	"vigil/internal/base/humantime"
	"vigil/internal/testenv"
)

func TestDetectionTimeWhenIdle(t *testing.T) {
	for name, hb := range map[string]heartbeat.Config{"default": heartbeat.Default(), "lesson": heartbeat.Relaxed()} {
		probes := map[string]int{"default": 12, "lesson": 3}[name] // with the burst's, and without one
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{Heartbeat: hb}, func(r *rig) {
				time.Sleep(time.Hour)
				r.wantKinds("an hour of silence with an answering broker", "connected")
				heard := r.client.Status().LastHeard
				r.net.Vanish(address)
				time.Sleep(time.Until(heard.Add(hb.Bound() - 1)))
				r.wantKinds("just before the bound", "connected, suspect")
				if s := r.client.Status().State; s != connection.StateSuspect {
					t.Errorf("state %v, want suspect", s)
				}
				time.Sleep(time.Nanosecond)
				r.wantKinds("at the bound", "connected, suspect, lost")
				lost := r.last(connection.EventLost)
				if d := lost.At.Sub(heard); d != hb.Bound() {
					t.Errorf("verdict %v after the last byte, want %v", d, hb.Bound())
				}
				if lost.Loss.Cause != connection.CauseStale || lost.Loss.Evidence.Probes != probes || !lost.Loss.Timeout() {
					t.Errorf("loss %+v", lost.Loss)
				}
				if want := "stale connection, server does not answer (last data " + humantime.Text(hb.Bound()) + " ago, " + strconv.Itoa(probes) + " PINGs unanswered)"; lost.Loss.Error() != want {
					t.Errorf("text %q, want %q", lost.Loss, want)
				}
				r.peer.start()
			})
		})
	}
}

func TestDetectionTimeWhilePublishing(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		time.Sleep(10 * time.Second)
		heard := r.client.Status().LastHeard
		r.net.Vanish(address)
		stopped := make(chan error)
		go func() { // ends when the away buffer is full
			payload := make([]byte, 1024)
			for {
				if err := r.client.Publish(r.t.Context(), "s", "", nil, payload); err != nil {
					stopped <- err
					return
				}
			}
		}()
		time.Sleep(time.Second)
		if s := r.client.Status(); s.Queued.Bytes < DefaultOutBuffer/2 {
			t.Fatalf("the writer does not block: %v queued", s.Queued)
		}
		if err := <-stopped; !errors.Is(err, connection.ErrAwayBufferFull) {
			t.Errorf("publish: %v, want the away buffer to be full", err)
		}
		lost := r.last(connection.EventLost)
		if d := lost.At.Sub(heard); d != heartbeat.Default().Bound() {
			t.Errorf("verdict %v after the last byte, want %v", d, heartbeat.Default().Bound())
		}
		r.peer.start()
	})
}

// If Idle is shorter than Interval, the answer to a probe makes the next one
// earlier. The loss is still detected at the bound, and no pause is reported.
func TestDetectionTimeWithShortIdle(t *testing.T) {
	hb := heartbeat.Config{Idle: time.Second, Interval: 3 * time.Second, Probes: 2}
	bubble(t, Config{Heartbeat: hb}, func(r *rig) {
		time.Sleep(10500 * time.Millisecond)
		heard := r.client.Status().LastHeard
		r.net.Vanish(address)
		time.Sleep(2 * hb.Bound())
		lost := r.last(connection.EventLost)
		if d := lost.At.Sub(heard); d != hb.Bound() || lost.Loss.Evidence.Pauses != 0 {
			t.Errorf("verdict %v after the last byte, want %v: %+v", d, hb.Bound(), lost.Loss.Evidence)
		}
		r.peer.start()
	})
}

func TestShortCutIsNoLoss(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		time.Sleep(time.Minute)
		heard := r.client.Status().LastHeard
		r.net.Cut(address)
		time.Sleep(time.Until(heard.Add(heartbeat.Default().Bound() - time.Millisecond)))
		r.net.Heal(address)
		r.wantKinds("one millisecond before the verdict", "connected, suspect, alive")
		if e := r.last(connection.EventAlive).Evidence; e.Silence < time.Second {
			t.Errorf("the silence that is over: %+v", e)
		}
		time.Sleep(time.Minute)
		r.wantKinds("afterwards", "connected, suspect, alive")
		if s := r.client.Status(); s.State != connection.StateConnected {
			t.Errorf("state %v", s.State)
		}
		if n := r.peer.open(); n != 1 {
			t.Errorf("%d connections, want the same one and no standby", n)
		}
	})
}

func TestAnyDataIsASignOfLife(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		c := r.peer.conn(0)
		r.peer.mu.Lock()
		c.mute = true
		r.peer.mu.Unlock()
		for range 100 {
			c.send("+OK\r\n")
			time.Sleep(800 * time.Millisecond)
		}
		r.wantKinds("bytes but no PONG", "connected")
	})
}

// A broker sends data in time, but never a PONG. In the end the client closes the
// connection, since its queues must not grow without limit.
func TestUnansweredPingsAreLimited(t *testing.T) {
	testenv.NeedAll(t)
	bubble(t, Config{}, func(r *rig) {
		c := r.peer.conn(0)
		r.peer.mu.Lock()
		c.mute = true
		r.peer.mu.Unlock()
		for range maxUnanswered + 10 {
			c.send("+OK\r\n")
			time.Sleep(time.Second)
		}
		if l := r.last(connection.EventLost).Loss; l.Cause != connection.CauseProtocol {
			t.Errorf("loss %v", l)
		}
	})
}

func TestFreezeThenThaw(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		time.Sleep(time.Second)
		heard := r.client.Status().LastHeard
		r.net.Freeze(address)
		time.Sleep(10 * time.Second)
		lost := r.last(connection.EventLost)
		if d := lost.At.Sub(heard); d != heartbeat.Default().Bound() {
			t.Errorf("verdict after %v", d)
		}
		e := r.last(connection.EventRetrying)
		if e.Err == nil || !strings.Contains(e.Err.Error(), "connected, but no INFO came within ") {
			t.Errorf("a frozen broker's kernel accepts; the attempt says %v", e.Err)
		}
		r.net.Thaw(address)
		time.Sleep(10 * time.Second)
		if s := r.client.Status(); s.State != connection.StateConnected {
			t.Errorf("state %v after the thaw", s.State)
		}
	})
}

func TestResetIsDetectedAtOnce(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		time.Sleep(time.Minute)
		at := time.Now()
		c := r.peer.conn(0)
		c.nc.(interface{ SetLinger(int) error }).SetLinger(0)
		c.nc.Close()
		lost := r.last(connection.EventLost)
		if lost.Loss.Cause != connection.CauseReset || !errno.IsReset(lost.Loss) || !lost.At.Equal(at) {
			t.Errorf("lost %v after %v", lost.Loss, lost.At.Sub(at))
		}
		time.Sleep(10 * time.Second)
		r.wantKinds("afterwards", "connected, lost, resumed")
	})
}

func TestCloseByPeer(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.peer.conn(0).nc.Close()
		if l := r.last(connection.EventLost).Loss; l.Cause != connection.CauseClosed || l.Error() != "closed by peer" {
			t.Errorf("loss %v", l)
		}
		time.Sleep(time.Second)
	})
}

func TestStatusWithoutConnection(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.net.Vanish(address)
		time.Sleep(time.Minute)
		s := r.client.Status()
		if s.State != connection.StateReconnecting || s.Loss == nil || s.Attempt < 2 || s.Next.IsZero() || s.Server != "nats://"+address {
			t.Errorf("status %+v", s)
		}
		r.peer.start()
		time.Sleep(10 * time.Second)
		if s := r.client.Status(); s.State != connection.StateConnected || s.Attempt != 0 {
			t.Errorf("status %+v", s)
		}
	})
}

// A probe does not wait for all queued data. It is sent before the
// next chunk.
func TestPingIsSentBeforeQueuedMessages(t *testing.T) {
	bubble(t, Config{Heartbeat: heartbeat.Relaxed()}, func(r *rig) {
		time.Sleep(100 * time.Millisecond)
		r.net.Freeze(address)
		message := strings.Repeat("x", 1000)
		for range 1000 {
			r.publish(message)
		}
		time.Sleep(heartbeat.Relaxed().Idle)
		before := len(r.peer.conn(0).told())
		r.net.Thaw(address)
		r.flush()
		c := r.peer.conn(0)
		c.mu.Lock()
		defer c.mu.Unlock()
		first := slices.Index(c.ops[before+1:], "PING") // behind the greeting's
		if first < 0 || first > chunkSize/len(message)+100 {
			t.Errorf("the probe came behind %d messages of 1000", first)
		}
	})
}

// The watcher must know of a PING that waits for its write, also behind one that is written.
func TestUnwrittenPingIsAFact(t *testing.T) {
	cl := newClient([]server{{}}, Config{}.withDefaults())
	defer cl.finishClosing()
	nc, peer := net.Pipe()
	defer peer.Close()
	c := newConn(cl.core, nc, server{}) // it has no writer: the test takes its steps
	defer c.dismiss()
	want := func(when string, isWaiting bool) {
		t.Helper()
		if got := (watcher{c, cl}).Facts(time.Now()).IsWaiting; got != isWaiting {
			t.Errorf("%s: IsWaiting is %v", when, got)
		}
	}
	want("at first", false)
	for i := range 2 {
		c.ping()
		want("requested", true)
		c.control.ping = time.Time{}
		c.tracker.addPing(time.Now(), nil)
		want("its write has begun", true)
		c.tracker.recordWritten(int64(1000 + i))
		want("written", false)
	}
}
