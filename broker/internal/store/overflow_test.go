package store

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// gapDisk leaves out the bytes of a file between 16 KiB and nearly 4 GiB.
type gapDisk struct{ vfs.FS }

type gapFile struct{ vfs.File }

const gapStart, gapEnd = 16 << 10, maxFileSize - 1000

func (d gapDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	return gapFile{f}, err
}

func withoutGap(offset int64) int64 {
	if offset >= gapEnd {
		return offset - gapEnd + gapStart
	}
	return offset
}

func (f gapFile) ReadAt(p []byte, off int64) (int, error)  { return f.File.ReadAt(p, withoutGap(off)) }
func (f gapFile) WriteAt(p []byte, off int64) (int, error) { return f.File.WriteAt(p, withoutGap(off)) }

// appendUnchecked adds a chunk of size bytes to the first segment as older programs did, without a limit.
func appendUnchecked(st *Stream, size int) (entry []byte) {
	m := Message{Seq: st.last + 1, Subject: []byte("a"), Payload: make([]byte, size-entryHead-1)}
	seg, entry := st.segments[0], st.store.key.appendEntry(nil, &m)
	seg.index = append(seg.index, indexEntry{m.Seq, seg.size, seg.count})
	st.write(seg, entry, seg.size)
	seg.add(m.Seq, size)
	st.countMessage(&m, sizeOf(&m))
	return entry
}

// hugeStream returns a saved stream whose file has 2,000 unused bytes, a message, a deleted one up to gapEnd, and then
// messages of the given sizes.
func hugeStream(t *testing.T, d *disk, sizes ...int) *Stream {
	s := mustOpen(t, small(gapDisk{d}))
	st := s.Create("A", Limits{}, nil)
	seg := st.writableSegment(0)
	seg.referenced, s.version = true, version2
	seg.queued = true // so this store neither ends nor compacts it
	for _, size := range []int{2000, 100, 100} {
		appendUnchecked(st, size)
	}
	st.DropBefore(2)
	st.Delete(3)
	seg.size = gapEnd
	for _, size := range sizes {
		appendUnchecked(st, size)
	}
	s.wantsCheckpoint = true
	settle(t, s)
	return st
}

func openHuge(t *testing.T, d *disk) *Stream {
	cfg := small(gapDisk{d})
	cfg.Damaged = func(damage Damage) { t.Error(damage) }
	return mustOpen(t, cfg).Streams()["A"]
}

// A file is about to wrap, or has wrapped and ends just before its first message. The power fails at each later write.
func TestHugeFileKeepsItsMessages(t *testing.T) {
	for _, sizes := range [][]int{{900}, {3000}, {1500, 1500}} {
		for steps, isCut := 0, true; isCut; steps++ {
			d := newDisk(rand.New(rand.NewPCG(uint64(steps), 20)))
			hugeStream(t, d, sizes...)
			st := openHuge(t, d)
			s := st.store
			st.Append(0, []byte("a"), nil, make([]byte, 2500))
			testenv.Must(t, s.takeStaged().Commit())
			d.steps = steps
			for s.Urgent() && s.Err() == nil {
				if b := s.Take(); b != nil {
					_ = b.Commit() // fails when the power is off
				}
			}
			isCut = d.powerOff
			if !isCut && d.names[st.file(0)] != nil {
				t.Errorf("%v: the file still exists", sizes)
			}
			checkReadable(t, openHuge(t, d.restart()), st.State())
		}
	}
}

func TestReferenceIntoWrappedFile(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 21)))
	old := hugeStream(t, d, 1500)
	s := old.store
	s.beginRecord(recordMessage, old.id).raw(appendUnchecked(old, 100))
	s.endRecord(true)
	e := s.beginRecord(recordReference, old.id)
	e.uvarint(0)
	e.uvarint(uint64(old.segments[0].size))
	e.raw(appendUnchecked(old, 1000)[:entryHead+1])
	s.endRecord(true)
	mustCommit(t, s)

	st := openHuge(t, d)
	settle(t, st.store)
	testenv.Must(t, st.store.Close())
	checkReadable(t, openHuge(t, d), old.State())
}

func TestNumbersDoNotWrap(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 22)))
	s := mustOpen(t, small(d))
	s.lastID = math.MaxUint32 - 1
	st := s.Create("A", Limits{}, nil)
	if s.CanCreate() {
		t.Error("the store accepts another stream")
	}
	fillFile := func() {
		st.Append(0, []byte("a"), nil, make([]byte, s.cfg.SegmentSize))
		settle(t, s)
	}
	fillFile()
	st.nextFile = lastFileForMessages
	fillFile()
	if st.CanAppend() {
		t.Error("the stream accepts more messages")
	}
	want := st.State()
	st.nextFile = math.MaxUint32
	fillFile()
	if !errors.Is(st.Err(), ErrNoFileNumbers) {
		t.Errorf("the stream has the error %v", st.Err())
	}
	checkReadable(t, mustOpen(t, small(d.restart())).Streams()["A"], want)
}
