package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// small returns a configuration in which a few messages fill a chunk, a segment or a journal file.
func small(fs vfs.FS) Config {
	return Config{FS: fs, Key: 7, JournalSize: 6000, SegmentSize: 3000, ChunkSize: 400, MaxCacheGrowth: 40_000, Background: func(f func()) { f() }}
}

// deferred collects background functions until the test runs them.
type deferred []func()

func (l *deferred) add(f func()) { *l = append(*l, f) }

func (l *deferred) run() {
	for _, f := range *l {
		f()
	}
	*l = nil
}

// After a power loss, committed changes are there. The changes of an incomplete commit are there
// completely or not at all.
func TestPowerCuts(t *testing.T) {
	for seed := range uint64(testenv.Pick(10, 120, 20000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { cutPower(t, seed, func(d *disk) vfs.FS { return d }) })
		if t.Failed() {
			return
		}
	}
}

func cutPower(t *testing.T, seed uint64, mount func(*disk) vfs.FS) {
	r := rand.New(rand.NewPCG(seed, 0))
	d := newDisk(r)
	p := &player{t: t, rand: r, model: make(model)}
	committed := p.model.clone()
	for life := range 8 {
		var background deferred
		cfg := small(mount(d))
		cfg.Background = background.add
		cfg.Damaged = func(d Damage) { t.Errorf("life %d: %v", life, d) }
		s, err := Open(cfg)
		if err != nil {
			t.Fatalf("life %d: %v", life, err)
		}
		// The commit during which the power failed may have succeeded.
		if text := committed.differs(s); text != "" {
			if other := p.model.differs(s); other != "" {
				t.Fatalf("life %d: %s; or %s", life, text, other)
			}
			committed = p.model
		}
		p.store, p.model = s, committed.clone()
		d.steps = r.IntN(400)
		d.badSync = r.IntN(8) == 0
		for err == nil {
			for range r.IntN(20) {
				p.step()
			}
			if b := s.Take(); b != nil {
				err = b.Commit()
			}
			if err == nil {
				committed = p.model.clone()
				if text := committed.exceedsBound(s); text != "" {
					t.Error(text)
				}
				if r.IntN(3) == 0 {
					background.run()
				}
			}
			if t.Failed() {
				t.Fatalf("life %d", life)
			}
		}
		if !errors.Is(err, errPower) && !errors.Is(err, errSync) {
			t.Fatalf("life %d: the power is on, but: %v", life, err)
		}
		if errors.Is(err, errSync) || r.IntN(3) == 0 { // only the process ends
			d.powerOff, d.steps, d.badSync = false, -1, false
		} else {
			d = d.restart()
		}
	}
}

// This test verifies the simulated power loss: a store that never syncs must lose messages.
func TestPowerCutsFindMissingSyncs(t *testing.T) {
	lost := 0
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		d := newDisk(r)
		s, err := Open(small(noSyncDisk{d}))
		if err != nil {
			t.Fatal(err)
		}
		st := s.Create("A", Limits{}, nil)
		for range 5 {
			st.Append(1, []byte("a"), nil, []byte("payload"))
			if err := s.Take().Commit(); err != nil {
				t.Fatal(err)
			}
		}
		s, err = Open(small(d.restart()))
		if err != nil || s.Streams()["A"] == nil || s.Streams()["A"].State().Messages < 5 {
			lost++
		}
	}
	if lost == 0 {
		t.Error("no message was lost, although nothing was synced")
	}
}

// noSyncDisk is a disk that does not sync files.
type noSyncDisk struct{ *disk }

func (l noSyncDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := l.disk.Open(name, create)
	return noSyncFile{f}, err
}

type noSyncFile struct{ vfs.File }

func (noSyncFile) Sync() error { return nil }

// The process is killed during a checkpoint, and later the power fails. The states that the
// checkpoint has saved may not be durable. The next checkpoint must save them again.
func TestKilledInCheckpoint(t *testing.T) {
	for seed := range uint64(4) {
		for steps, killed := 0, true; killed; steps++ {
			d := newDisk(rand.New(rand.NewPCG(seed, 13)))
			s := mustOpen(t, small(d))
			last := map[string]uint64{"A": 0, "B": 0}
			fill := func(name string) error {
				if s.Streams()[name] == nil {
					s.Create(name, Limits{}, nil)
				}
				for start := s.fileStart; s.fileStart == start; { // until the journal is full
					seq := s.Streams()[name].Append(1, []byte("a"), nil, numbered(name, last[name]+1))
					if err := s.Take().Commit(); err != nil {
						return err
					}
					last[name] = seq
				}
				return s.Err()
			}
			var background deferred
			s.cfg.Background = background.add
			if err := fill("A"); err != nil {
				t.Fatal(err)
			}
			d.steps = steps
			background.run()
			killed = d.powerOff
			d.powerOff, d.steps = false, -1
			s = mustOpen(t, small(d))
			if err := fill("B"); err != nil {
				t.Fatal(err)
			}
			if n := checkNumbered(t, mustOpen(t, small(d.restart())), last); n > 0 {
				t.Fatalf("seed %d, killed after %d steps: %d messages are missing", seed, steps, n)
			}
		}
	}
}

// The process is killed during a checkpoint, the store is opened again, and then the power fails.
// The files for the last durable states must still be there.
func TestKilledBeforePowerCut(t *testing.T) {
	testenv.NeedAll(t)
	for n := range 400 {
		steps := 120 + n%40 // the first checkpoint that removes files
		d := newDisk(rand.New(rand.NewPCG(uint64(n), 12)))
		s := mustOpen(t, small(d))
		st := s.Create("A", Limits{Messages: 20}, nil)
		var err error
		for d.steps = steps; err == nil; {
			st.Append(1, []byte("a"), nil, make([]byte, 300))
			if b := s.Take(); b != nil {
				err = b.Commit()
			}
		}
		d.powerOff, d.steps = false, -1
		mustOpen(t, small(d))
		cfg := small(d.restart())
		cfg.Damaged = func(damage Damage) { t.Errorf("killed at step %d: %v", steps, damage) }
		s = mustOpen(t, cfg)
		if st := s.Streams()["A"]; st != nil {
			for range st.messagesFrom(0) {
			}
		}
		mustCommit(t, s)
	}
}

// The last frame removes a stream, so no state reaches the end of the journal. Only the name of the next journal file
// then shows that a checkpoint has removed the earlier ones.
func TestPowerCutWhileJournalFilesAreRemoved(t *testing.T) {
	for seed := range uint64(200) {
		for steps, isCut := 0, true; isCut; steps++ {
			d := newDisk(rand.New(rand.NewPCG(seed, 14)))
			var background deferred
			cfg := small(d)
			cfg.Background = background.add
			s := mustOpen(t, cfg)
			st := s.Create("A", Limits{}, nil)
			mustCommit(t, s)
			s.Remove(st)
			s.wantsCheckpoint = true
			mustCommit(t, s)
			d.steps = steps
			background.run()
			isCut = d.powerOff

			cfg = small(d.restart())
			cfg.Damaged = func(damage Damage) { t.Fatalf("seed %d, cut after %d steps: %v", seed, steps, damage) }
			mustOpen(t, cfg)
		}
	}
}

// A frame records the removals for Limits.Messages only at its end. So while Open applies it, a subject can have more messages
// than Limits.PerSubject allows.
func TestReplayRaisesTheLimitPerSubject(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 15)))
	s := mustOpen(t, small(d))
	st := s.Create("A", Limits{PerSubject: 1, Messages: 2}, nil)
	st.Append(1, []byte("a"), nil, nil)
	st.Append(1, []byte("b"), nil, nil)
	mustCommit(t, s)
	st.Append(1, []byte("c"), nil, nil)
	deleted := st.Append(1, []byte("a"), nil, nil)
	st.Configure(Limits{PerSubject: 2}, nil)
	st.Delete(deleted)
	for range 2 {
		st.Append(1, []byte("a"), nil, nil)
	}
	mustCommit(t, s)

	cfg := small(d.restart())
	cfg.Damaged = func(damage Damage) { t.Fatal(damage) }
	if err := mustOpen(t, cfg).Close(); err != nil { // saves the state
		t.Fatal(err)
	}
	got := maps.Collect(mustOpen(t, cfg).Streams()["A"].Subjects(nil))
	want := map[string]Subject{"a": {Messages: 2, Last: 6}, "c": {Messages: 1, Last: 3}}
	if !maps.Equal(got, want) {
		t.Errorf("the stream has the subjects %v, want %v", got, want)
	}
}
