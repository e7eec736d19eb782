package store

import (
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// treeDisk adds the operations of [vfs.Tree] to a disk.
type treeDisk struct {
	*disk
	hasTwoDevices bool // a directory cannot get another parent
	// unsynced has the renamed directories whose new parent was not synced. A power loss may undo each.
	unsynced []renamedDir
}

type renamedDir struct{ from, to string }

func isIn(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }

func renameKeys[V any](m map[string]V, from, to string) {
	for name, v := range maps.Clone(m) {
		if isIn(name, from) {
			delete(m, name)
			m[to+name[len(from):]] = v
		}
	}
}

func (d *treeDisk) renameDir(from, to string) {
	renameKeys(d.names, from, to)
	renameKeys(d.safe, from, to)
	renameKeys(d.dirs, from, to)
	renameKeys(d.safeDirs, from, to)
}

func (d *treeDisk) Rename(from, to string) error {
	if d.hasTwoDevices && path.Dir(from) != path.Dir(to) {
		return syscall.EXDEV
	}
	if err := d.step(); err != nil {
		return err
	}
	if !d.dirs[from] {
		return fs.ErrNotExist
	}
	d.renameDir(from, to)
	d.unsynced = append(d.unsynced, renamedDir{from, to})
	return nil
}

func (d *treeDisk) SyncDir(dir string) error {
	if err := d.disk.SyncDir(dir); err != nil {
		return err
	}
	d.unsynced = slices.DeleteFunc(d.unsynced, func(r renamedDir) bool { return path.Dir(r.to) == dir })
	return nil
}

func (d *treeDisk) IsDir(name string) bool { return d.dirs[name] }

func (d *treeDisk) Symlink(_, _ string) error { return d.step() }

func (d *treeDisk) RemoveAll(name string) error {
	if !d.dirs[name] && d.names[name] == nil {
		return nil
	}
	children, _ := d.List(name)
	for _, child := range children {
		if err := d.RemoveAll(name + "/" + child); err != nil {
			return err
		}
	}
	return d.Remove(name)
}

// restart returns the disk after a power loss.
func (d *treeDisk) restart() *treeDisk {
	for _, r := range slices.Backward(d.unsynced) {
		if d.rand.IntN(2) == 0 {
			d.renameDir(r.to, r.from)
		}
	}
	return &treeDisk{disk: d.disk.restart(), hasTwoDevices: d.hasTwoDevices}
}

// subdir returns a copy of a directory, as a disk of its own.
func (d *treeDisk) subdir(dir string) *disk {
	sub := newDisk(d.rand)
	for name, f := range d.names {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			sub.names[rest] = &inode{data: slices.Clone(f.data)}
		}
	}
	for name := range d.dirs {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			sub.dirs[rest] = true
		}
	}
	return sub
}

const oldStore, newStore = "tmp/store", "home/store"

// withOldStore returns a disk on which oldStore is a durable copy of a store.
func withOldStore(store *disk, r *rand.Rand, hasTwoDevices bool) *treeDisk {
	d := &treeDisk{disk: newDisk(r), hasTwoDevices: hasTwoDevices}
	d.dirs[path.Dir(oldStore)], d.dirs[path.Dir(newStore)] = true, true
	for name := range store.dirs {
		d.dirs[path.Join(oldStore, name)] = true
	}
	for name, f := range store.names {
		d.names[path.Join(oldStore, name)] = &inode{data: f.data, safe: f.data}
	}
	d.safe, d.safeDirs = maps.Clone(d.names), maps.Clone(d.dirs)
	return d
}

func (d *treeDisk) move() error { return vfs.Move(d, oldStore, newStore, io.NopCloser(nil)) }

// The power fails, or one operation does, at each step of a move. Each name then has the whole store or does not exist,
// and the next start completes the move.
func TestPowerCutInMove(t *testing.T) {
	faults := map[string]func(d *treeDisk, steps int){
		"power loss": func(d *treeDisk, steps int) { d.steps = steps },
		"disk error": func(d *treeDisk, steps int) { d.failing = steps },
	}
	store, last := filled(t, rand.New(rand.NewPCG(1, 16)))
	isWhole := func(d *treeDisk, dir string) bool {
		cfg := small(d.subdir(dir))
		cfg.Damaged = func(damage Damage) { t.Errorf("%s: %v", dir, damage) }
		s := mustOpen(t, cfg)
		return len(s.Streams()) == len(last) && checkNumbered(t, s, last) == 0
	}
	for fault, inject := range faults {
		for seed := range uint64(testenv.Pick(4, 16, 400)) {
			for steps, isCut := 0, true; isCut; steps++ {
				d := withOldStore(store, rand.New(rand.NewPCG(seed, uint64(steps))), seed%2 == 0)
				inject(d, steps)
				err := d.move()
				isCut = d.powerOff || fault == "disk error" && d.failing < 0

				d = d.restart()
				if d.IsDir(oldStore) && !d.IsDir(newStore) {
					if err == nil {
						t.Error("the power loss has undone a complete move")
					}
					testenv.Must(t, d.move())
					d = d.restart()
				}
				if !isWhole(d, newStore) {
					t.Error("the new store lacks messages")
				}
				if !isCut && d.IsDir(oldStore) {
					t.Error("the old store remains")
				}
				if fault == "power loss" && d.IsDir(oldStore) && !isWhole(d, oldStore) {
					t.Error("a part of the old store remains")
				}
				if t.Failed() {
					t.Fatalf("%s after %d steps, seed %d", fault, steps, seed)
				}
			}
		}
	}
}
