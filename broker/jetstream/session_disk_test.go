package jetstream

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// SlowDisk controls the syncs of a store. Its zero value passes them on.
type SlowDisk struct {
	// Fixed before the broker starts.
	SyncTime      time.Duration // added to each sync
	MayLosePower  bool          // the disk keeps a copy of all data for AfterPowerLoss; the directory must be new
	SkipsRealSync bool          // a sync takes only SyncTime

	// Guarded by mu.
	mu      sync.Mutex
	gate    chan struct{} // syncs wait until it is closed; nil if they do not wait
	syncErr error
	files   map[string]*fileCopy
}

// fileCopy has the synced content of a file, and the later changes.
type fileCopy struct {
	synced  []byte
	changes []func([]byte) []byte
}

// Attach puts the store of streams on this disk, and returns streams. Call it before the broker starts.
func (d *SlowDisk) Attach(streams broker.Participant) broker.Participant {
	d.files = make(map[string]*fileCopy)
	streams.(*streamService).wrapDisk = func(fs vfs.FS) vfs.FS { return testFS{fs, d} }
	return streams
}

// Hold lets the syncs that wait continue, and makes all later ones wait.
func (d *SlowDisk) Hold() { d.setGate(make(chan struct{})) }

// Release lets all syncs continue. A broker cannot stop before that.
func (d *SlowDisk) Release() { d.setGate(nil) }

func (d *SlowDisk) setGate(gate chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gate != nil {
		close(d.gate)
	}
	d.gate = gate
}

// Fail makes all syncs return err, including those that wait. nil repairs the disk.
func (d *SlowDisk) Fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncErr = err
}

// AfterPowerLoss writes only the synced content of the files to dir. It treats all names as durable: the tests of the
// store check the syncs of directories.
func (d *SlowDisk) AfterPowerLoss(t testing.TB, dir string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	root := New(Config{Dir: dir}).(*streamService).path()
	for name, f := range d.files {
		path := filepath.Join(root, name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testenv.Must(t, os.WriteFile(path, f.synced, 0o600))
	}
}

// sync waits as long as the test wants, and then calls realSync.
func (d *SlowDisk) sync(realSync func() error) error {
	d.mu.Lock()
	gate := d.gate
	d.mu.Unlock()
	if gate != nil {
		<-gate
	}
	time.Sleep(d.SyncTime) // the slow disk is the subject
	d.mu.Lock()
	err := d.syncErr
	d.mu.Unlock()
	if err != nil || d.SkipsRealSync {
		return err
	}
	return realSync()
}

// updateCopies calls update with the lock, if the disk keeps copies.
func (d *SlowDisk) updateCopies(update func()) {
	if d.MayLosePower {
		d.mu.Lock()
		defer d.mu.Unlock()
		update()
	}
}

type testFS struct {
	vfs.FS
	disk *SlowDisk
}

func (fs testFS) Open(name string, create bool) (vfs.File, error) {
	f, err := fs.FS.Open(name, create)
	if err != nil {
		return nil, err
	}
	file := &testFile{File: f, disk: fs.disk}
	fs.disk.updateCopies(func() {
		if fs.disk.files[name] == nil {
			fs.disk.files[name] = new(fileCopy)
		}
		file.copy = fs.disk.files[name]
	})
	return file, nil
}

func (fs testFS) Rename(from, to string) error {
	if err := fs.FS.Rename(from, to); err != nil {
		return err
	}
	fs.disk.updateCopies(func() {
		fs.disk.files[to] = fs.disk.files[from]
		delete(fs.disk.files, from)
	})
	return nil
}

func (fs testFS) Remove(name string) error {
	if err := fs.FS.Remove(name); err != nil {
		return err
	}
	fs.disk.updateCopies(func() { delete(fs.disk.files, name) })
	return nil
}

func (fs testFS) SyncDir(dir string) error {
	return fs.disk.sync(func() error { return fs.FS.SyncDir(dir) })
}

type testFile struct {
	vfs.File
	disk *SlowDisk
	copy *fileCopy // nil without MayLosePower
}

func (f *testFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	f.disk.updateCopies(func() {
		written := string(p[:n])
		f.copy.changes = append(f.copy.changes, func(content []byte) []byte {
			content = append(content, make([]byte, max(int(offset)+n-len(content), 0))...)
			copy(content[offset:], written)
			return content
		})
	})
	return n, err
}

func (f *testFile) Sync() error {
	if err := f.disk.sync(f.File.Sync); err != nil {
		return err
	}
	f.disk.updateCopies(func() {
		for _, change := range f.copy.changes {
			f.copy.synced = change(f.copy.synced)
		}
		f.copy.changes = nil
	})
	return nil
}
