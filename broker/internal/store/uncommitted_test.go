package store

import (
	"maps"
	"testing"

	"vigil/broker/internal/store/vfs"
)

func appendTo(st *Stream, subject string) { st.Append(1, []byte(subject), nil, nil) }

// checkUncommitted checks the state of a stream. isClean means that no read must wait.
func checkUncommitted(t *testing.T, st *Stream, isClean bool, committed, unchanged uint64) {
	t.Helper()
	if st.LastCommit().Reached() != isClean || st.CommittedUpTo() != committed || st.UnchangedUpTo() != unchanged {
		t.Errorf("clean %t, committed up to %d, unchanged up to %d; want %t, %d, %d",
			st.LastCommit().Reached(), st.CommittedUpTo(), st.UnchangedUpTo(), isClean, committed, unchanged)
	}
}

func TestUncommittedChanges(t *testing.T) {
	for _, c := range []struct {
		name                 string
		change               func(*Stream)
		isClean              bool
		committed, unchanged uint64
	}{
		{"another stream", func(st *Stream) { appendTo(st.store.Create("B", Limits{}, nil), "a") }, true, 3, 3},
		{"ack", func(st *Stream) { st.AddChange(st.Consumer("C"), []byte("ack"), true) }, true, 3, 3},
		{"acked first message", func(st *Stream) { st.DeleteAcked(1) }, true, 3, 3},
		{"acked later message", func(st *Stream) { st.DeleteAcked(2) }, true, 3, 3},
		{"new message", func(st *Stream) { appendTo(st, "d") }, false, 3, 3},
		{"large message", func(st *Stream) { st.Append(1, []byte("d"), nil, make([]byte, 2*st.store.cfg.ChunkSize)) }, false, 3, 3},
		{"replaced message", func(st *Stream) { appendTo(st, "b") }, false, 3, 0},
		{"limit of messages", func(st *Stream) { appendTo(st, "d"); appendTo(st, "e") }, false, 3, 0},
		{"deleted first message", func(st *Stream) { st.Delete(1) }, false, 0, 0},
		{"deleted later message", func(st *Stream) { st.Delete(2) }, false, 0, 0},
		{"deletion, then ack", func(st *Stream) { st.Delete(2); st.DeleteAcked(1) }, false, 0, 0},
		{"deletion, then replacement", func(st *Stream) { st.Delete(2); appendTo(st, "a") }, false, 0, 0},
		{"purge", func(st *Stream) { st.DropBefore(3) }, false, 0, 0},
		{"skipped sequences", func(st *Stream) { st.Skip(9) }, false, 0, 0},
		{"configuration", func(st *Stream) { st.Configure(Limits{}, []byte("new")) }, false, 0, 0},
		{"new consumer", func(st *Stream) { st.PutConsumer("D", nil) }, false, 0, 0},
		{"removed consumer", func(st *Stream) { st.RemoveConsumer("C") }, false, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := mustOpen(t, small(vfs.Memory()))
			st := s.Create("A", Limits{Messages: 4, PerSubject: 1}, nil)
			st.PutConsumer("C", nil)
			for _, subject := range []string{"a", "b", "c"} {
				appendTo(st, subject)
			}
			mustCommit(t, s)

			c.change(st)
			checkUncommitted(t, st, c.isClean, c.committed, c.unchanged)
			if st.LastCommit().IsTaken() != c.isClean {
				t.Errorf("IsTaken is %t before Take", !c.isClean)
			}
			batch := s.Take()
			checkUncommitted(t, st, c.isClean, c.committed, c.unchanged)
			if !st.LastCommit().IsTaken() {
				t.Error("IsTaken is false after Take")
			}
			if err := batch.Commit(); err != nil {
				t.Fatal(err)
			}
			checkUncommitted(t, st, true, st.last, st.last)
		})
	}
}

func TestTwoUncommittedBatches(t *testing.T) {
	s := mustOpen(t, small(vfs.Memory()))
	st := s.Create("A", Limits{}, nil)
	checkUncommitted(t, st, false, 0, 0)
	appendTo(st, "a")
	mustCommit(t, s)
	appendTo(st, "a")
	appendTo(st, "a")
	batch := s.Take()
	appendTo(st, "a")
	appendTo(st, "a")
	checkUncommitted(t, st, false, 1, 1)
	if err := batch.Commit(); err != nil {
		t.Fatal(err)
	}
	checkUncommitted(t, st, false, 3, 3)
}

func TestNothingIsUncommittedInMemory(t *testing.T) {
	st := streamInMemory(t, Limits{PerSubject: 1})
	appendTo(st, "a")
	appendTo(st, "a")
	st.Delete(2)
	checkUncommitted(t, st, true, 2, 2)
}

// dirSyncCounter counts the syncs of each directory.
type dirSyncCounter struct {
	vfs.FS
	syncs map[string]int
}

func (c dirSyncCounter) SyncDir(dir string) error {
	c.syncs[dir]++
	return c.FS.SyncDir(dir)
}

func TestCommitSyncsEachDirectoryOnce(t *testing.T) {
	disk := dirSyncCounter{vfs.Memory(), make(map[string]int)}
	cfg := small(disk)
	cfg.JournalSize = 1 << 20 // a checkpoint would sync directories, too
	s := mustOpen(t, cfg)
	a, b := s.Create("A", Limits{}, nil), s.Create("B", Limits{}, nil)
	a.Append(1, []byte("a"), nil, make([]byte, 2*s.cfg.ChunkSize)) // the first large message changes the store's version
	mustCommit(t, s)
	clear(disk.syncs)
	for _, st := range []*Stream{a, b, a, b} {
		st.Append(1, []byte("a"), nil, make([]byte, s.cfg.SegmentSize+2*s.cfg.ChunkSize)) // each message gets a new file
	}
	mustCommit(t, s)
	if want := map[string]int{"streams": 1, a.dir(): 1, b.dir(): 1}; !maps.Equal(disk.syncs, want) {
		t.Errorf("the syncs are %v, want %v", disk.syncs, want)
	}
}
