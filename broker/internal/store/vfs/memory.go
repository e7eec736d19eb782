package vfs

import (
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
)

// Memory returns an empty file system in memory.
func Memory() FS { return &memory{dirs: make(map[string]map[string]*memoryFile)} }

// memory is an [FS]. A directory exists only while it has files.
type memory struct {
	mu   sync.Mutex
	dirs map[string]map[string]*memoryFile // by directory and base name
}

func (m *memory) Open(name string, create bool) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base := path.Split(name)
	f := m.dirs[dir][base]
	if f == nil {
		if !create {
			return nil, fs.ErrNotExist
		}
		f = new(memoryFile)
		m.put(name, f)
	}
	return f, nil
}

func (m *memory) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.put(to, m.remove(from))
	return nil
}

func (m *memory) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remove(name)
	return nil
}

func (m *memory) List(dir string) (names []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	names = slices.Collect(maps.Keys(m.dirs[dir+"/"]))
	if len(names) > 0 { // a store has no directory with both files and directories, except its root
		return names, nil
	}
	for other := range m.dirs {
		if parent, base := path.Split(path.Clean(other)); parent == dir+"/" {
			names = append(names, base)
		}
	}
	return names, nil
}

func (m *memory) put(name string, f *memoryFile) {
	dir, base := path.Split(name)
	if m.dirs[dir] == nil {
		m.dirs[dir] = make(map[string]*memoryFile)
	}
	m.dirs[dir][base] = f
}

// remove returns the removed file, or nil.
func (m *memory) remove(name string) *memoryFile {
	dir, base := path.Split(name)
	f := m.dirs[dir][base]
	delete(m.dirs[dir], base)
	if len(m.dirs[dir]) == 0 {
		delete(m.dirs, dir)
	}
	return f
}

func (m *memory) Mkdir(string) error   { return nil }
func (m *memory) SyncDir(string) error { return nil }

// memoryFile is a file in blocks, so that a growing file does not have to be copied. All blocks
// except the last one are full. A memoryFile must not be written and read at the same time.
type memoryFile struct{ blocks [][]byte }

// memoryBlock is the length of a full block, in bytes.
const memoryBlock = 64 << 10

func (f *memoryFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		i, start := (int(off)+n)/memoryBlock, (int(off)+n)%memoryBlock
		if i >= len(f.blocks) || start >= len(f.blocks[i]) {
			return n, io.EOF
		}
		n += copy(p[n:], f.blocks[i][start:])
	}
	return n, nil
}

func (f *memoryFile) WriteAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		i, start := (int(off)+n)/memoryBlock, (int(off)+n)%memoryBlock
		end := min(start+len(p)-n, memoryBlock)
		f.grow(i, end)
		n += copy(f.blocks[i][start:end], p[n:])
	}
	return n, nil
}

// grow makes the file long enough to have at least end bytes in the block with that index.
func (f *memoryFile) grow(block, end int) {
	for i := max(len(f.blocks)-1, 0); i <= block; i++ {
		if i == len(f.blocks) {
			f.blocks = append(f.blocks, nil)
		}
		size := memoryBlock
		if i == block {
			size = end
		}
		if b := f.blocks[i]; size > len(b) {
			f.blocks[i] = append(b, make([]byte, size-len(b))...)
		}
	}
}

func (f *memoryFile) Size() (int64, error) {
	n := len(f.blocks)
	if n == 0 {
		return 0, nil
	}
	return int64((n-1)*memoryBlock + len(f.blocks[n-1])), nil
}

func (f *memoryFile) Sync() error  { return nil }
func (f *memoryFile) Close() error { return nil }
