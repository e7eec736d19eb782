package store

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"vigil/internal/testenv"
)

// scheduler runs a committer and a checkpoint one at a time. Each one waits before it renames or
// removes a journal file until the test lets it continue.
type scheduler struct {
	*disk
	mu      sync.Mutex
	waiting []chan struct{}
}

func (s *scheduler) enter() (turn chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	turn = make(chan struct{})
	s.waiting = append(s.waiting, turn)
	return turn
}

// next lets one goroutine continue. It returns false if none waits.
func (s *scheduler) next(choose func(n int) int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 0 {
		return false
	}
	i := choose(len(s.waiting))
	close(s.waiting[i])
	s.waiting = slices.Delete(s.waiting, i, i+1)
	return true
}

func (s *scheduler) wait(name string) {
	if strings.HasPrefix(name, "journal/") {
		<-s.enter()
	}
}

func (s *scheduler) Rename(from, to string) error { s.wait(from); return s.disk.Rename(from, to) }
func (s *scheduler) Remove(name string) error     { s.wait(name); return s.disk.Remove(name) }

// background runs a checkpoint. It also waits before it starts.
func (s *scheduler) background(f func()) {
	begin := s.enter()
	go func() { // ends before runWork returns
		<-begin
		defer s.leave()
		f()
	}()
}

// leave shows the race detector that the next goroutine runs after this one.
func (s *scheduler) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
}

// runWork commits messages while checkpoints run. Each message fills a journal file. choose
// returns which of n waiting goroutines continues. runWork returns the number of committed
// messages and the first error.
func runWork(t *testing.T, d *disk, choose func(n int) int) (committed uint64, err error) {
	synctest.Test(t, func(t *testing.T) {
		s := &scheduler{disk: d}
		cfg := small(s)
		cfg.JournalSize, cfg.Background = 1, s.background
		// Ends when all commits and checkpoints are done.
		go func() {
			var st *Store
			if st, err = Open(cfg); err != nil {
				return
			}
			stream := st.Create("A", Limits{}, nil)
			for n := uint64(1); n <= 7 && err == nil; n++ {
				<-s.enter()
				stream.Append(1, []byte("a"), nil, numbered("A", n))
				if err = st.Take().Commit(); err == nil {
					committed = n
				}
			}
			s.leave()
			if e := st.Close(); err == nil {
				err = e
			}
		}()
		for synctest.Wait(); s.next(choose); synctest.Wait() {
		}
	})
	return committed, err
}

// checkCommitted opens the store after a power loss. It must have all committed messages, and
// accept new ones.
func checkCommitted(t *testing.T, d *disk, committed uint64) {
	t.Helper()
	cfg := small(d.restart())
	cfg.Damaged = func(d Damage) { t.Error(d) }
	s := mustOpen(t, cfg)
	if n := checkNumbered(t, s, map[string]uint64{"A": committed}); n > 0 {
		t.Errorf("%d of %d committed messages are missing", n, committed)
	}
	s.Create("B", Limits{}, nil).Append(1, []byte("a"), nil, nil)
	mustCommit(t, s)
}

// Commits and checkpoints change the journal's directory at the same time. Every order of these
// changes works.
func TestJournalOrders(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 8))
	orders := 0
	var order, options []int // the choices so far, and the number of options for each
	for more := true; more; orders++ {
		at := 0
		d := newDisk(r)
		committed, err := runWork(t, d, func(n int) int {
			if at == len(order) {
				order, options = append(order, 0), append(options, n)
			}
			at++
			return order[at-1]
		})
		if err != nil {
			t.Fatalf("order %v: after %d messages: %v", order, committed, err)
		}
		if checkCommitted(t, d, committed); t.Failed() {
			t.Fatalf("order %v", order)
		}
		more = false
		for i := len(order) - 1; i >= 0 && !more; i-- {
			if more = order[i]+1 < options[i]; more {
				order, options = order[:i+1], options[:i+1]
				order[i]++
			}
		}
	}
	t.Log(orders, "orders")
}

// Each change of the disk fails once. The store either continues or reports that it is broken. When
// it is opened again, it has everything that was committed.
func TestJournalFailures(t *testing.T) {
	for seed := range uint64(testenv.Pick(1, 50, 1000)) {
		for failing, failed := 0, true; failed; failing++ {
			r := rand.New(rand.NewPCG(seed, 9))
			d := newDisk(r)
			d.failing = failing
			committed, err := runWork(t, d, r.IntN)
			if err != nil && !errors.Is(err, errSync) {
				t.Errorf("%v, want %v", err, errSync)
			}
			failed = d.failing < 0
			d.failing = -1
			if checkCommitted(t, d, committed); t.Failed() {
				t.Fatalf("seed %d, failure %d: %v", seed, failing, err)
			}
		}
	}
}

// noSpare is a disk on which the spare file of the journal cannot be renamed.
type noSpare struct {
	*disk
	from, to string
}

func (n noSpare) Rename(from, to string) error {
	if from == n.from || to == n.to {
		return errSync
	}
	return n.disk.Rename(from, to)
}

// The spare file only saves time: the store works without it.
func TestNoSpareJournal(t *testing.T) {
	for _, fs := range []noSpare{{from: spareJournal}, {to: spareJournal}} {
		fs.disk = newDisk(rand.New(rand.NewPCG(1, 10)))
		s := mustOpen(t, small(fs))
		st := s.Create("A", Limits{}, nil)
		for n := range uint64(500) {
			st.Append(1, []byte("a"), nil, numbered("A", n+1))
			mustCommit(t, s)
		}
		checkCommitted(t, fs.disk, 500)
	}
}
