//go:build slow

package subscriber_test

import (
	"fmt"
	"testing"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// uncheckedSize is the size of a message that no check may request.
const uncheckedSize = 65 << 10

// quietReaders has one reader of each kind for the subject s.mine.
type quietReaders map[string]*numberReader

func startQuietReaders(t *testing.T, url string, cfg subscriber.Config) quietReaders {
	readers := make(quietReaders)
	for name, option := range map[string]subscriber.ReplayOption{
		"Replay": subscriber.FromNow(), "Durable": subscriber.Durable("d"), "Workers": subscriber.Workers("w"),
	} {
		readers[name] = connectNumberReader(t, url, cfg)
		testenv.Must(t, readers[name].subscribe("s.mine", option))
	}
	return readers
}

// wantNoLargeMessage waits for the last of these numbers, and then checks all bytes that each reader has received.
func (q quietReaders) wantNoLargeMessage(t *testing.T, from, to int) {
	t.Helper()
	for name, r := range q {
		r.await(t, from, to)
		if n := r.sub.Report().Stats.InBytes; n >= uncheckedSize {
			t.Errorf("%s has received %d bytes", name, n)
		}
	}
}

func (d *deployment) storeLarge(t *testing.T) {
	t.Helper()
	testenv.MustGet[publisher.Stored](t)(d.pub.Store(within(t), "s.other", make([]byte, uncheckedSize)))
}

// A large answer can close a slow connection or a leaf connection, and the next start would request it again.
func TestEndCheckRequestsNoLargeMessage(t *testing.T) {
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			t.Parallel()
			d := deploy(t, replicas, nil, nil)
			d.add(t, "S", map[string]any{"num_replicas": replicas}, "s.*")
			var b balancer
			b.moveTo(d.servers[0])
			d.storeLarge(t) // the newest message that the readers know
			moved := startQuietReaders(t, d.url, subscriber.Config{Dial: b.dial})
			d.storeLarge(t) // the first one after it
			b.moveTo(d.servers[replicas-1])
			for _, r := range moved {
				r.events.Next(t, subscriber.EventResumed)
			}
			d.storeOnce(t, "s.mine", 0, 1)
			moved.wantNoLargeMessage(t, 0, 1)
		})
	}
	t.Run("a restart", func(t *testing.T) {
		t.Parallel()
		d := deploy(t, 1, nil, nil)
		d.add(t, "S", nil, "s.*")
		d.storeLarge(t)
		readers := startQuietReaders(t, d.url, subscriber.Config{})
		d.storeLarge(t)
		d.restartAll(t, func(string) {})
		d.store(t, "s.mine", 0, 1)
		readers.wantNoLargeMessage(t, 0, 1)
	})
}

// The stream loses its end, and a large message is the first new one.
func TestLostEndCostsNoLargeMessage(t *testing.T) {
	t.Parallel()
	loseEndToLargeMessages(t, 1)
}

// loseEndToLargeMessages replaces the readers' last five messages with n large ones, while the readers are away.
func loseEndToLargeMessages(t *testing.T, n int) {
	d := deploy(t, 1, nil, nil)
	d.add(t, "S", nil, "s.*")
	d.store(t, "s.other", 0, 1)
	readers := startQuietReaders(t, d.url, subscriber.Config{})
	synced := syncedFiles{}
	d.restartAll(t, synced.save(t, "*/streams/S"))
	d.store(t, "s.mine", 0, 5)
	for _, r := range readers {
		r.await(t, 0, 5)
		r.shut()
	}
	d.restartAll(t, synced.putBack(t))
	for range n {
		d.storeLarge(t)
	}
	d.store(t, "s.mine", 100, 102)
	for _, r := range readers {
		r.let()
	}
	readers.wantNoLargeMessage(t, 100, 102)
}
