package wake

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/failover/wake/pairs"
)

const port = 4222

// client returns the pair of the client with port n.
func client(n int) pairs.Pair { return pairOf("192.0.2.2:4222", fmt.Sprint("198.51.100.7:", n)) }

func clients(n int) (all []pairs.Pair) {
	for i := range n {
		all = append(all, client(i+1))
	}
	return all
}

// world is the host, the broker and the disk of a Waker. A socket is its client's port.
type world struct {
	t   *testing.T
	log strings.Builder

	mu         sync.Mutex // the test holds it, except in pass
	open       int
	connects   int
	connectErr error
	answers    map[socket]error
	present    []pairs.Pair
	listings   int
	file       []pairs.Pair
	saves      int
	saveErr    error
	saveTime   time.Duration
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) unlocked(f func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	f()
}

func (w *world) maxSockets() int { return 6000 }
func (w *world) close(socket)    { w.locked(func() { w.open-- }) }

func (w *world) bind(p pairs.Pair) (socket, error) {
	w.open++
	return socket(p.Remote.Port()), nil
}

func (w *world) connect(socket, pairs.Pair) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.connects++
	return w.connectErr
}

func (w *world) finished([]socket) (answers map[socket]error) {
	w.locked(func() { answers = w.answers })
	return answers
}

func (w *world) Changes() (n uint64) {
	w.locked(func() { n = uint64(len(w.present)) })
	return n
}

func (w *world) Pairs() []pairs.Pair {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listings++
	return slices.Clone(w.present)
}

func (w *world) save(text []byte) (err error) {
	time.Sleep(w.saveTime)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saves++
	if w.saveErr != nil {
		return w.saveErr
	}
	w.file, err = parse(string(text))
	return err
}

func (w *world) has([]byte) bool { return true }

func (w *world) pass(d time.Duration) {
	w.unlocked(func() {
		time.Sleep(d)
		synctest.Wait()
	})
}

func (w *world) wantFile(want ...pairs.Pair) {
	w.t.Helper()
	if !slices.Equal(w.file, want) {
		w.t.Errorf("the file has %v, want %v", w.file, want)
	}
}

func (w *world) wantOneLine(text string) {
	w.t.Helper()
	if log := w.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, text) {
		w.t.Errorf("the log has %q, want one line with %q", log, text)
	}
}

// withWaker calls f in virtual time. It returns after the Waker's Close.
func withWaker(t *testing.T, former []pairs.Pair, f func(*world, *Waker)) *world {
	w := &world{t: t, file: former}
	synctest.Test(t, func(*testing.T) {
		waker := newWaker(w, former, port, w, slog.New(slog.NewTextHandler(&w.log, nil)))
		defer waker.Close()
		w.locked(func() { f(w, waker) })
	})
	if w.open != 0 {
		t.Errorf("%d sockets are open after Close", w.open)
	}
	return w
}

func TestFailedStartChangesNothing(t *testing.T) {
	w := withWaker(t, clients(2), func(w *world, _ *Waker) { w.pass(time.Minute) })
	if w.connects > 0 || w.saves > 0 {
		t.Errorf("%d connects and %d writes", w.connects, w.saves)
	}
}

func TestPaceBesideASlowDisk(t *testing.T) {
	withWaker(t, clients(6000), func(w *world, waker *Waker) {
		w.saveTime = 3 * time.Second
		waker.Start(w)
		w.pass(time.Second - 1)
		if w.connects != 5000 {
			t.Errorf("%d connects in the first second", w.connects)
		}
	}).wantFile()
}

func TestUnansweredPairsStayInTheFile(t *testing.T) {
	withWaker(t, clients(3), func(w *world, waker *Waker) {
		w.answers = map[socket]error{1: nil, 2: errors.New("no route")}
		w.present = []pairs.Pair{client(9)}
		waker.Start(w)
		w.pass(promptTimeout - 1)
		w.wantFile(client(2), client(3), client(9))
		w.pass(2 * recordInterval)
		w.wantFile(client(9))
	}).wantOneLine(`prompted=2 silent=1 failed=1 error="connect to 198.51.100.7:2: no route"`)
}

func TestFailedAttemptsAreRepeated(t *testing.T) {
	noRoute := errors.New("no route")
	for name, tc := range map[string]struct {
		connectErr            error
		answers, laterAnswers map[socket]error
		connects              int
		log                   string
	}{
		"the route comes late":     {noRoute, nil, map[socket]error{1: nil}, 6, "prompted=1 silent=0\n"},
		"the link comes late":      {nil, map[socket]error{1: noRoute}, map[socket]error{1: nil}, 6, "prompted=1 silent=0\n"},
		"the last attempt is open": {noRoute, nil, nil, 6, "prompted=0 silent=0 failed=1"},
		"still connected":          {errStillConnected, nil, nil, 1, "prompted=0 silent=0 failed=1"},
	} {
		t.Run(name, func(t *testing.T) {
			withWaker(t, clients(1), func(w *world, waker *Waker) {
				w.connectErr = tc.connectErr
				w.answers = tc.answers
				waker.Start(w)
				w.pass(5*retryWait - 1)
				w.connectErr = nil
				w.answers = tc.laterAnswers
				w.pass(promptTimeout)
				if w.connects != tc.connects {
					t.Errorf("%d connects, want %d", w.connects, tc.connects)
				}
			}).wantOneLine(tc.log)
		})
	}
}

func TestSkippedPairs(t *testing.T) {
	former := append(clients(6002), pairOf("192.0.2.2:4223", "198.51.100.8:1"))
	slices.Reverse(former)
	withWaker(t, former, func(w *world, waker *Waker) {
		waker.Start(w)
		w.wantOneLine(`skipped=3 error="the broker had another port"`)
		w.log.Reset()
		w.pass(2 * time.Second)
		if w.connects != 6000 {
			t.Errorf("%d connects", w.connects)
		}
	}).wantOneLine("interrupted=6000")
}

func TestWritesOnlyChanges(t *testing.T) {
	withWaker(t, nil, func(w *world, waker *Waker) {
		w.present = clients(1)
		waker.Start(w)
		w.pass(time.Minute)
		w.present = append(w.present, pairOf("127.0.0.1:4222", "127.0.0.1:1"), pairOf("192.0.2.2:8080", "198.51.100.7:1"))
		w.pass(time.Minute)
		if w.listings != 2 || w.saves != 1 {
			t.Errorf("%d listings and %d writes, want 2 and 1", w.listings, w.saves)
		}
	})
}

func TestFailedWriteIsRepeated(t *testing.T) {
	withWaker(t, nil, func(w *world, waker *Waker) {
		w.present = clients(1)
		w.saveErr = errors.New("disk full")
		waker.Start(w)
		w.pass(time.Minute)
		w.saveErr = nil
		w.pass(recordInterval)
		w.wantFile(client(1))
	}).wantOneLine("disk full")
}
