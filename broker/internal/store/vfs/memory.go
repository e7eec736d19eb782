package vfs

import (
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sort"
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

// InPlace returns n bytes of a file of [Memory] without a copy. They stay valid after the file is removed, and the caller
// must not change them. It returns nil for other file systems, and if the bytes are missing or not in one block.
func InPlace(fs FS, name string, off int64, n int) []byte {
	m, ok := fs.(*memory)
	if !ok {
		return nil
	}
	f, err := m.Open(name, false)
	if err != nil {
		return nil
	}
	if b := f.(*memoryFile).from(off); len(b) >= n {
		return b[:n:n]
	}
	return nil
}

// memoryFile is a file in blocks, so that a growing file does not have to be copied. The bytes of one write are usually
// in one block. A memoryFile must not be written and read at the same time.
type memoryFile struct {
	blocks []memoryBlock
	size   int64
}

type memoryBlock struct {
	offset int64 // in the file
	data   []byte
}

const (
	// A block is for several writes, because the Go runtime rounds its size up to a multiple of runtimePage.
	writesPerBlock, maxSharedBlock = 16, 512 << 10
	runtimePage                    = 8 << 10
	// The unused end of a block is at most 1/unusedPart of that block. For the last one, it is about that part of the file.
	unusedPart = 16
)

// from returns the bytes from an offset to the end of their block. It returns nil at the end of the file.
func (f *memoryFile) from(off int64) []byte {
	if off >= f.size {
		return nil
	}
	b := f.blocks[sort.Search(len(f.blocks), func(i int) bool { return f.blocks[i].offset > off })-1]
	return b.data[off-b.offset:]
}

func (f *memoryFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		b := f.from(off + int64(n))
		if b == nil {
			return n, io.EOF
		}
		n += copy(p[n:], b)
	}
	return n, nil
}

func (f *memoryFile) WriteAt(p []byte, off int64) (n int, err error) {
	if off > f.size && len(p) > 0 {
		f.extend(make([]byte, off-f.size))
	}
	for n < len(p) && off+int64(n) < f.size {
		n += copy(f.from(off+int64(n)), p[n:])
	}
	f.extend(p[n:])
	return len(p), nil
}

// extend appends p to the file. It divides p only if too much of the last block would otherwise stay unused.
func (f *memoryFile) extend(p []byte) {
	whole := len(p)
	if len(f.blocks) > 0 {
		last := &f.blocks[len(f.blocks)-1].data
		if free := cap(*last) - len(*last); free >= len(p) || free > cap(*last)/unusedPart {
			n := min(free, len(p))
			*last, p = append(*last, p[:n]...), p[n:]
			f.size += int64(n)
		}
	}
	if len(p) == 0 {
		return
	}
	further := min(int(min(f.size/unusedPart, maxSharedBlock))/whole, writesPerBlock-1)
	size := len(p) + further*whole
	if size > 4*runtimePage { // the runtime allocates whole pages
		size += -size & (runtimePage - 1)
	}
	f.blocks = append(f.blocks, memoryBlock{f.size, append(make([]byte, 0, size), p...)})
	f.size += int64(len(p))
}

func (f *memoryFile) Size() (int64, error) { return f.size, nil }

func (f *memoryFile) Sync() error  { return nil }
func (f *memoryFile) Close() error { return nil }
