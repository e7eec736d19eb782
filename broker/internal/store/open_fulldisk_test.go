package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/base/errno"
	"vigil/internal/testenv"
)

var errNoSpace = func() error {
	if runtime.GOOS == "windows" {
		return syscall.Errno(112) // ERROR_DISK_FULL
	}
	return syscall.ENOSPC
}()

// quotaDisk is a directory whose files can grow only by free bytes. Removed and shortened files add to that.
type quotaDisk struct {
	vfs.FS
	path string
	free int64
}

const plentyOfSpace = 1 << 40

func newQuotaDisk(t *testing.T) *quotaDisk {
	path := t.TempDir()
	dir := testenv.MustGet[*vfs.Directory](t)(vfs.Dir(path))
	t.Cleanup(func() { testenv.Must(t, dir.Close()) })
	return &quotaDisk{dir, path, plentyOfSpace}
}

func (d *quotaDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	if err != nil {
		return nil, err
	}
	return quotaFile{f, d, name}, nil
}

// sizeOf returns 0 for a directory or a missing file.
func (d *quotaDisk) sizeOf(name string) int64 {
	info, err := os.Stat(filepath.Join(d.path, name))
	if err != nil || info.IsDir() {
		return 0
	}
	return info.Size()
}

func (d *quotaDisk) Remove(name string) error {
	d.free += d.sizeOf(name)
	return d.FS.Remove(name)
}

func (d *quotaDisk) Rename(from, to string) error {
	d.free += d.sizeOf(to)
	return d.FS.Rename(from, to)
}

func (d *quotaDisk) SyncDir(string) error { return nil }

type quotaFile struct {
	vfs.File
	disk *quotaDisk
	name string
}

func (f quotaFile) WriteAt(p []byte, offset int64) (int, error) {
	growth := max(0, offset+int64(len(p))-f.disk.sizeOf(f.name))
	if growth > 0 && growth > f.disk.free {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: errNoSpace}
	}
	f.disk.free -= growth
	return f.File.WriteAt(p, offset)
}

func (f quotaFile) Truncate(size int64) error {
	f.disk.free += f.disk.sizeOf(f.name) - size
	return os.Truncate(filepath.Join(f.disk.path, f.name), size)
}

func (f quotaFile) Sync() error { return nil }

// killedOnFullDisk fills the streams A and B, and leaves their files as a kill does. No space is free then. With odd
// seeds, some messages are large. The result has the states of the streams.
func killedOnFullDisk(t *testing.T, seed uint64) (Config, *quotaDisk, map[string]State) {
	disk, random := newQuotaDisk(t), rand.New(rand.NewPCG(seed, 1))
	cfg := Config{FS: disk, JournalSize: 64 << 10, SegmentSize: 8 << 10, ChunkSize: 1 << 10, Background: func(f func()) { f() }}
	cfg.Damaged = func(d Damage) { t.Errorf("seed %d: %v", seed, d) }
	s := mustOpen(t, cfg)
	a, b := s.Create("A", Limits{}, nil), s.Create("B", Limits{PerSubject: 1}, nil)
	for i := range 40 + random.IntN(120) {
		size := random.IntN(400)
		if seed%2 == 1 && i%50 == 5 {
			size = 2 * cfg.ChunkSize
		}
		a.Append(0, []byte("a"), nil, make([]byte, size))
		b.Append(0, fmt.Append(nil, random.IntN(1+i)/8), nil, make([]byte, 400)) // causes compactions
		mustCommit(t, s)
	}
	testenv.Must(t, s.closeFiles())
	disk.free = 0
	return cfg, disk, map[string]State{"A": a.State(), "B": b.State()}
}

// checkReadable checks that a stream has the state want, and can read all its messages.
func checkReadable(t *testing.T, st *Stream, want State) {
	t.Helper()
	var read uint64
	for range st.messagesFrom(0) {
		read++
	}
	if st.State() != want || read != want.Messages {
		t.Errorf("stream %s: read %d messages of %+v, want %+v", st.name, read, st.State(), want)
	}
}

func TestOpenAndPurgeOnFullDisk(t *testing.T) {
	for seed := range uint64(testenv.Pick(4, 40, 1000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cfg, disk, want := killedOnFullDisk(t, seed)
			s := mustOpen(t, cfg)
			checkReadable(t, s.streams["A"], want["A"])

			s.ReclaimAtOnce(true)
			s.streams["A"].DropBefore(want["A"].Last + 1)
			mustCommit(t, s)
			if disk.free < int64(want["A"].Bytes)/2 {
				t.Errorf("%d bytes are free after a purge of %d", disk.free, want["A"].Bytes)
			}
			testenv.Must(t, s.closeFiles())

			s = mustOpen(t, cfg)
			checkReadable(t, s.streams["B"], want["B"])
			testenv.Must(t, s.closeFiles())
		})
	}
}

// A checkpoint has created the next journal file, but the disk had no space for its first line.
func TestOpenWithEmptyJournalOnFullDisk(t *testing.T) {
	cfg, disk, want := killedOnFullDisk(t, 0)
	disk.free = plentyOfSpace
	s := mustOpen(t, cfg)
	testenv.Must(t, os.WriteFile(filepath.Join(disk.path, journalFile(s.position)), nil, 0o600))
	testenv.Must(t, s.closeFiles())
	disk.free = 0

	s = mustOpen(t, cfg)
	checkReadable(t, s.streams["A"], want["A"])
	testenv.Must(t, s.closeFiles())
}

// missingSpace returns the number of bytes that an error asks for.
func missingSpace(t *testing.T, err error) int64 {
	t.Helper()
	var kibibytes int64
	_, amount, _ := strings.Cut(fmt.Sprint(err), "needs about ")
	_, scanErr := fmt.Sscanf(amount, "%d KiB more", &kibibytes)
	if scanErr != nil || !errno.IsDiskFull(err) {
		t.Fatalf("the error is %v, want a full disk and the missing space", err)
	}
	return kibibytes << 10
}

// The deficit simulates another program that takes the space which the store frees.
func TestErrorHasMissingSpace(t *testing.T) {
	const deficit = -plentyOfSpace
	cfg, disk, want := killedOnFullDisk(t, 1)
	disk.free = deficit
	_, err := Open(cfg)
	disk.free = missingSpace(t, err)
	s := mustOpen(t, cfg)
	checkReadable(t, s.streams["A"], want["A"])

	purge := func() error {
		s.ReclaimAtOnce(true)
		s.streams["A"].DropBefore(want["A"].Last + 1)
		return s.Take().Commit()
	}
	disk.free = deficit
	missing := missingSpace(t, purge())
	testenv.Must(t, s.closeFiles())
	disk.free = plentyOfSpace
	s = mustOpen(t, cfg)
	disk.free = missing
	testenv.Must(t, purge())
	testenv.Must(t, s.closeFiles())
}

func TestFullDiskHidesNoFailedRead(t *testing.T) {
	s := mustOpen(t, Config{FS: vfs.Memory()})
	st := s.Create("A", Limits{}, nil)
	st.setWriteErr(errNoSpace)
	st.setReadErr(syscall.EMFILE)
	if err := st.StoreErr(); !errno.IsExhausted(err) || !errors.Is(err, errNoSpace) {
		t.Errorf("the store's error is %v, want both causes", err)
	}
}

// After a rename, no later Open would report the file's messages, or skip their sequences.
func TestFailedOpenLeavesFilesWithLostMessages(t *testing.T) {
	files := vfs.Memory()
	st := sparseStream(t, files)
	unknown := st.file(st.nextFile + 1)
	testenv.Must(t, vfs.Replace(files, unknown, [][]byte{[]byte(version1)}))
	st.lostChanges = true
	st.setWriteErr(errNoSpace)

	testenv.Must(t, st.store.removeLeftovers(st))
	_, err := vfs.ReadFile(files, unknown)
	testenv.Must(t, err)
}
