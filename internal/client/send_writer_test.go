package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
)

func TestShouldCollect(t *testing.T) {
	for _, c := range []struct {
		name           string
		messages, size int64
		queued         int
		want           bool
	}{
		{"many small ones", 1000, 32 << 10, 1 << 10, true},
		{"64 requests", 64, 8 << 10, 0, false},
		{"large ones", 100, 128 << 10, 0, false},
		{"enough is queued", 1000, 32 << 10, 64 << 10, false},
	} {
		if got := shouldCollect(connection.Tally{Messages: c.messages, Bytes: c.size}, c.queued); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// After many messages, the writer lets the next ones wait for collectTime, unless a call waits for them.
func TestWriterCollects(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(r *rig)
		want time.Duration
	}{
		{"no call waits", func(r *rig) {}, collectTime},
		{"Flush", func(r *rig) { r.flush() }, 0},
		{"AwaitWritten", func(r *rig) { r.client.AwaitWritten(r.t.Context()) }, 0},
		{"Subscribe", func(r *rig) {
			if _, err := r.client.Subscribe("x", "", nil); err != nil {
				r.t.Error(err)
			}
		}, 0},
		{"a full queue", func(r *rig) {
			ctx, cancel := context.WithTimeout(r.t.Context(), time.Microsecond)
			defer cancel()
			if err := r.client.Publish(ctx, "s", "", nil, make([]byte, 8<<10)); err != nil {
				r.t.Error(err)
			}
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, Config{OutBuffer: 8 << 10}, func(r *rig) {
				r.publishAtOnce(300)
				synctest.Wait()
				start := time.Now()
				r.publish("late")
				c.then(r)
				for r.arrived() < 301 {
					time.Sleep(time.Microsecond)
					synctest.Wait()
				}
				if took := time.Since(start); took < c.want || took > c.want+2*time.Microsecond {
					t.Errorf("the message was sent after %v, want %v", took, c.want)
				}
			})
		})
	}
}

// publishAtOnce publishes messages that the writer takes together.
func (r *rig) publishAtOnce(n int) {
	cl := r.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for range n {
		cl.out.addMessage(100, "s", "", nil, []byte("x"))
		cl.counters.outMessages++
	}
	cl.wakeWriter()
}

// arrived returns how many messages the peer has received on the first connection.
func (r *rig) arrived() int {
	payloads, err := r.peer.conn(0).payloads()
	if err != nil {
		r.t.Fatal(err)
	}
	return len(payloads)
}
