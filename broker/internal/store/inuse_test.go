package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// sharedDisk is a disk on which another program opens files, as on Windows.
type sharedDisk struct {
	*disk
	isInUse func(name string) bool
}

func (d sharedDisk) Open(name string, create bool) (vfs.File, error) {
	if d.isInUse(name) {
		return nil, vfs.ErrInUse
	}
	return d.disk.Open(name, create)
}

func (d sharedDisk) Rename(from, to string) error {
	if d.isInUse(from) || d.isInUse(to) {
		return vfs.ErrInUse
	}
	return d.disk.Rename(from, to)
}

func (d sharedDisk) Remove(name string) error {
	if d.isInUse(name) {
		return vfs.ErrInUse
	}
	return d.disk.Remove(name)
}

func (d sharedDisk) List(dir string) ([]string, error) {
	if d.isInUse(dir) {
		return nil, vfs.ErrInUse
	}
	return d.disk.List(dir)
}

// waitWhile is a wait that lasts while the function returns true.
type waitWhile func() bool

func (w waitWhile) begin() vfs.Wait     { return w }
func (w waitWhile) Continue(error) bool { return w() }
func (waitWhile) End(error)             {}

// Any operation can find its file in use, also in Open. Power losses and kills come in between.
func TestFilesInUseAtRandom(t *testing.T) {
	for seed := range uint64(testenv.Pick(5, 100, 5000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cutPower(t, seed, func(d *disk) vfs.FS {
					shared := sharedDisk{d, func(string) bool { return d.rand.IntN(2) == 0 }}
					return vfs.Waiting(shared, waitWhile(func() bool { return true }).begin)
				})
			})
		})
	}
}

// heldStore is a store with the streams A and B, which have states and several files.
type heldStore struct {
	*Store
	t         *testing.T
	disk      *disk
	held      []string  // the files that are in use
	wait      waitWhile // runs while the store waits
	postponed int
}

func newHeldStore(t *testing.T) *heldStore {
	h := &heldStore{t: t, disk: newDisk(rand.New(rand.NewPCG(1, 16)))}
	h.wait = func() bool {
		t.Error("the store waits")
		return false
	}
	h.open()
	for _, name := range []string{"A", "B"} {
		appendNumbered(t, h.Create(name, Limits{}, nil), 100)
		h.checkpoint()
	}
	return h
}

func (h *heldStore) open() {
	shared := sharedDisk{h.disk, func(name string) bool { return slices.Contains(h.held, name) }}
	cfg := small(vfs.Waiting(shared, func() vfs.Wait { return h.wait }))
	cfg.Damaged = func(d Damage) { h.t.Error(d) }
	cfg.RemovalPostponed = func(error) { h.postponed++ }
	h.Store = mustOpen(h.t, cfg)
}

func (h *heldStore) checkpoint() {
	h.wantsCheckpoint = true
	appendNumbered(h.t, h.Streams()["A"], 1)
	for h.preparing != nil {
		mustCommit(h.t, h.Store)
	}
}

// A checkpoint waits for minutes, while commits continue. Then the file is closed, or the broker stops first.
func TestCheckpointWaitsForAFile(t *testing.T) {
	for _, file := range []string{"streams/1/state", "streams/1/state.copy", "streams/1/state.new", "streams/2/0", "streams/2/state.copy", "streams/2", "journal"} {
		for _, stops := range []bool{false, true} {
			t.Run(fmt.Sprint(file, " stops=", stops), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { waitInCheckpoint(t, file, stops) })
			})
		}
	}
}

func waitInCheckpoint(t *testing.T, file string, stops bool) {
	h, start := newHeldStore(t), time.Now()
	if file == "journal" {
		file = journalFile(h.fileStart)
	}
	a := h.Streams()["A"]
	h.held = []string{file}
	h.wait = func() bool {
		appendNumbered(t, a, 100)
		time.Sleep(time.Minute)
		if time.Since(start) < 5*time.Minute {
			return true
		}
		h.held = nil
		return !stops
	}
	h.Remove(h.Streams()["B"])
	h.checkpoint()
	if h.held != nil || errors.Is(h.Err(), vfs.ErrInUse) != stops {
		t.Fatalf("the files %v are still in use, and the store has the error %v", h.held, h.Err())
	}

	h.disk = h.disk.restart()
	h.open()
	h.checkpoint()
	if n := checkNumbered(t, h.Store, map[string]uint64{"A": a.last}); n > 0 {
		t.Errorf("%d messages are missing", n)
	}
	if h.Streams()["B"] != nil || h.disk.dirs["streams/2"] {
		t.Error("the removed stream or its directory is there")
	}
	if spare := h.disk.names[spareJournal]; spare != nil && len(spare.data) > maxSpareSize*h.cfg.JournalSize {
		t.Errorf("the spare journal file keeps %d bytes", len(spare.data))
	}
}

// Neither a checkpoint nor Open waits for an unused file.
func TestUnusedFileIsRemovedLater(t *testing.T) {
	const file = "streams/1/0"
	h := newHeldStore(t)
	a := h.Streams()["A"]
	first := a.NextSeq()
	a.DropBefore(first)
	h.held = []string{file, spareJournal}
	h.checkpoint()
	h.checkpoint()
	if h.postponed != 1 {
		t.Errorf("%d reports, want 1", h.postponed)
	}

	h.disk = h.disk.restart()
	h.open()
	h.checkpoint()
	if got := h.Streams()["A"].State(); got.First != first || got.Messages != 3 {
		t.Errorf("the stream has %+v, want 3 messages from %d on", got, first)
	}
	h.held = nil
	h.checkpoint()
	if h.disk.names[file] != nil {
		t.Error("the file is still there")
	}
}
