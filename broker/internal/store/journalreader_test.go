package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// newLongJournal returns a store's configuration and its only journal file. The file has 30 frames with 1 to 30 messages,
// so the later frames are longer than the window of a journalReader.
func newLongJournal(t *testing.T) (cfg Config, file *inode, frameStarts []uint64) {
	d := newDisk(rand.New(rand.NewPCG(1, 1)))
	cfg = small(d)
	cfg.JournalSize = 1 << 20
	s := mustOpen(t, cfg)
	st := s.Create("A", Limits{}, nil)
	for frame := 1; frame <= 30; frame++ {
		for range frame {
			st.Append(1, []byte("a"), nil, make([]byte, 200))
		}
		frameStarts = append(frameStarts, s.position)
		mustCommit(t, s)
	}
	f, err := d.Open(journalFile(0), false)
	if err != nil {
		t.Fatal(err)
	}
	return cfg, f.(*handle).file, frameStarts
}

// Damage of any length costs only the frames that it touches.
func TestDamageAcrossWindows(t *testing.T) {
	for last := 5; last < 29; last += 3 {
		cfg, file, starts := newLongJournal(t)
		clear(file.data[starts[5] : starts[last]+frameHead])
		var damages []string
		cfg.Damaged = func(d Damage) {
			if d.Stream == "" { // the other reports name the kept message files
				damages = append(damages, d.Text)
			}
		}
		lost := (last+1)*(last+2)/2 - 15
		got := mustOpen(t, cfg).Streams()["A"].State()
		if got.Messages != uint64(465-lost) || got.Last != 465 || len(damages) != 1 || !strings.HasPrefix(damages[0], fmt.Sprint(starts[last+1]-starts[5], " bytes")) {
			t.Errorf("frames 5 to %d: %+v, want %d of 465 messages; %q", last, got, 465-lost, damages)
		}
	}
}

// Damage can begin before the position of a saved state, and end after it. The lost sequences are not used again.
func TestDamageAroundASavedState(t *testing.T) {
	for _, c := range []struct {
		saved uint64
		skips bool
	}{{100, true}, {200, true}, {300, false}} {
		s := mustOpen(t, small(vfs.Memory()))
		st := s.Create("A", Limits{}, nil)
		st.savedPosition = c.saved
		s.reportLost(0, 100, 300)
		if s.skipLostSequences(); (st.NextSeq() > 1) != c.skips {
			t.Errorf("state saved at %d: the next sequence is %d", c.saved, st.NextSeq())
		}
	}
}

// A read error is not the end of the journal.
func TestUnreadableJournal(t *testing.T) {
	cfg, _, starts := newLongJournal(t)
	cfg.FS = unreadableJournal{cfg.FS, int64(starts[20])}
	if _, err := Open(cfg); !errors.Is(err, errUnreadable) {
		t.Errorf("%v, want the read error", err)
	}
}

var errUnreadable = errors.New("cannot read")

// unreadableJournal is a file system whose journal files cannot be read from an offset on.
type unreadableJournal struct {
	vfs.FS
	from int64
}

type unreadableFile struct {
	vfs.File
	from int64
}

func (u unreadableJournal) Open(name string, create bool) (vfs.File, error) {
	f, err := u.FS.Open(name, create)
	if err == nil && strings.HasPrefix(name, "journal/") {
		f = unreadableFile{f, u.from}
	}
	return f, err
}

func (f unreadableFile) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > f.from {
		return 0, errUnreadable
	}
	return f.File.ReadAt(p, off)
}
