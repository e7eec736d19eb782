package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"vigil/internal/base/errno"
	"vigil/internal/testenv"
)

// crashSearch erases a message of stream A. It checks the disks that a crash before each change can leave, and
// those after a second crash before each change of the recovery. Equal disks are checked once.
type crashSearch struct {
	t *testing.T
	// rounds is the number of commits before the erasure. Each has a message of each stream, and the last one has the secret.
	rounds, padding int
	journalSize     int  // 0 is more than the test needs
	withCheckpoint  bool // an ordinary checkpoint must pause for the erasure
	// fillsDisk repeats the search for each change, with a disk that is full from then on, also during the first recovery.
	fillsDisk bool
	// isQuick begins the crashes when redoFile exists, and ends the check of a second one after Open.
	isQuick bool
	// afterOpen extends the second crash from Open to the rest of the erasure. That takes several times as long.
	afterOpen bool

	seed                   maphash.Seed
	seen                   map[crashKey]bool
	withRedo, tornJournals int // counts of checked disks
}

var crashStreams = []string{"A", "B", "C"}

// promise is what the store has confirmed before a crash.
type promise struct {
	last                uint64 // of each stream
	isDeleted, isErased bool
}

type crashKey struct {
	disk uint64
	promise
	crashes           int
	isFull, isRunning bool // isRunning is set for a disk before its crash
}

func TestTwoCrashesInAnErasure(t *testing.T) {
	for name, c := range map[string]crashSearch{
		"quick":               {rounds: 2, isQuick: true},
		"in the journal":      {rounds: 2, afterOpen: true},
		"with a spare file":   {rounds: 5, journalSize: 800},
		"a large message":     {rounds: 3, padding: 350},
		"during a checkpoint": {rounds: 3, withCheckpoint: true},
		"on a full disk":      {rounds: 3, fillsDisk: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "quick" {
				testenv.NeedAll(t)
			}
			c.t, c.seed, c.seen = t, maphash.MakeSeed(), make(map[crashKey]bool)
			steps := c.erase(-1)
			for fullFrom := 0; c.fillsDisk && fullFrom < steps; fullFrom++ {
				c.erase(fullFrom)
			}
			t.Logf("%d changes, %d states of the disk, %d with the redo file, %d with a torn frame", steps, len(c.seen), c.withRedo, c.tornJournals)
			if c.tornJournals == 0 {
				t.Error("no crash has torn an overwritten frame")
			}
		})
	}
}

func (c *crashSearch) config(d *disk) Config {
	cfg := small(d)
	cfg.ChunkSize, cfg.JournalSize = 150, cmp.Or(c.journalSize, cfg.JournalSize)
	cfg.Damaged = func(damage Damage) { c.t.Fatal(damage) }
	cfg.FreeSpace = func() int64 {
		if d.freeSpace < 0 {
			return plentyOfSpace
		}
		return int64(d.freeSpace)
	}
	d.fullErr = errNoSpace
	return cfg
}

func crashPayload(stream string, seq uint64) []byte {
	return fmt.Appendf(nil, "message %d of stream %s", seq, stream)
}

// appendRound adds a message and a consumer's change to each stream, so that the secret shares its frame with them.
func (c *crashSearch) appendRound(s *Store) {
	for _, name := range crashStreams {
		st := s.streams[name]
		payload := crashPayload(name, st.last+1)
		if name == "A" && st.last+1 == uint64(c.rounds) {
			payload = []byte(secret + strings.Repeat("x", 70+c.padding))
		}
		seq := st.Append(1, []byte("a"), nil, payload)
		st.AddChange(st.Consumer("c"), []byte{byte(seq)}, false)
	}
}

// erase returns the number of changes of the erasure. The disk is full from the change fullFrom on, unless that is negative.
func (c *crashSearch) erase(fullFrom int) (steps int) {
	d := newDisk(nil)
	s := mustOpen(c.t, c.config(d))
	for _, name := range crashStreams {
		s.Create(name, Limits{}, []byte(name)).PutConsumer("c", []byte(name))
	}
	for range c.rounds {
		c.appendRound(s)
		for s.Staged() {
			mustCommit(c.t, s)
		}
	}
	var background deferred
	s.cfg.Background, s.wantsCheckpoint = background.add, c.withCheckpoint
	for s.Urgent() || s.wantsCheckpoint {
		s.queueCleanup(s.streams["A"])
		mustCommit(c.t, s)
	}
	if c.journalSize > 0 && d.names[spareJournal] == nil {
		c.t.Fatal("there is no spare file")
	}
	p := promise{last: uint64(c.rounds)}
	e, _ := s.streams["A"].Erase(uint64(c.rounds))
	hasPaused := false
	d.beforeStep = func() {
		if fullFrom >= 0 && steps >= fullFrom {
			d.freeSpace = 0
		}
		steps++
		p.isErased = e.Done()
		c.crash(d, p, 1)
	}
	for i := 0; i < 20 && s.Err() == nil && !e.Done(); i++ {
		if i < 3 { // commits continue during the erasure
			c.appendRound(s)
		}
		if fullFrom >= 0 { // a commit on a full disk waits for the checkpoint
			background.run()
		}
		if b := s.Take(); b != nil && b.Commit() == nil {
			p.last, p.isDeleted = s.streams["B"].last, true
		}
		if !s.Urgent() {
			background.run()
		}
		hasPaused = hasPaused || s.paused.Load() != nil
	}
	background.run()
	d.beforeStep()
	if err := s.Err(); err != nil && !errno.IsDiskFull(err) || fullFrom < 0 && (!e.Done() || c.withCheckpoint && !hasPaused) {
		c.t.Fatalf("the error is %v, Done is %t, and a checkpoint has paused: %t", err, e.Done(), hasPaused)
	}
	return steps
}

// crash checks each disk that a crash of d can leave. crashes includes this one.
func (c *crashSearch) crash(d *disk, p promise, crashes int) {
	isFull := d.freeSpace == 0 && crashes == 1 // the operator makes space before the last start
	isNew := func(d *disk, isRunning bool) bool {
		key := crashKey{d.hash(c.seed), p, crashes, isFull, isRunning}
		wasSeen := c.seen[key]
		c.seen[key] = true
		return !wasSeen
	}
	if c.isQuick && c.withRedo == 0 && d.names[redoFile] == nil || !isNew(d, true) {
		return
	}
	if crashes == 1 { // after a kill, the second crash can still lose what was not synced
		c.recoverFrom(d.afterKill(), p, crashes, isFull)
	}
	for _, after := range d.afterPowerLosses(crashes == 1 && !c.isQuick && !c.afterOpen) {
		if !isNew(after, false) {
			continue
		}
		if file := after.fileWithSecret(); p.isErased && file != "" {
			c.t.Fatalf("%s has the erased message after a power loss", file)
		}
		c.checkRedo(after)
		c.recoverFrom(after, p, crashes, isFull)
	}
}

// checkRedo checks that an older program, which reads redoFile as a state, refuses the store.
func (c *crashSearch) checkRedo(d *disk) {
	f := d.names[redoFile]
	if f == nil {
		return
	}
	c.withRedo++
	if _, _, err := decodeFile(f.data); !errors.Is(err, ErrVersion) {
		c.t.Fatalf("as a state, the redo file has the error %v", err)
	}
	without := d.afterKill()
	delete(without.names, redoFile)
	cfg, isTorn := c.config(without), false
	cfg.Damaged = func(Damage) { isTorn = true }
	_, _ = Open(cfg) // only the damage matters
	if isTorn {
		c.tornJournals++
	}
}

// recoverFrom opens the store, lets it complete the erasure, and checks it. After the first crash, it tries all second ones.
func (c *crashSearch) recoverFrom(d *disk, p promise, crashes int, isFull bool) {
	if crashes == 1 {
		d.beforeStep = func() {
			if isFull {
				d.freeSpace = 0
			}
			c.crash(d, p, 2)
		}
	}
	if isFull {
		d.freeSpace = 0
	}
	s, err := Open(c.config(d))
	if err == nil {
		c.checkMessages(s, p)
	}
	if crashes == 1 {
		d.beforeStep()
	}
	if !c.afterOpen {
		d.beforeStep = nil
	}
	if err == nil && crashes == 2 && c.isQuick {
		return
	}
	for i := 0; err == nil && i < 100 && s.Staged(); i++ {
		if b := s.Take(); b != nil {
			err = b.Commit()
		}
	}
	if isFull && (err == nil || errno.IsDiskFull(err)) {
		return
	}
	if err != nil {
		c.t.Fatalf("after %d crashes: %v", crashes, err)
	}
	c.checkMessages(s, p)
	if file := d.fileWithSecret(); p.isDeleted && file != "" || len(s.erasures) > 0 || d.dirs[redoDir] {
		c.t.Fatalf("after %d crashes, the erasure does not end, and the message is in %q", crashes, file)
	}
}

func (c *crashSearch) checkMessages(s *Store, p promise) {
	for _, name := range crashStreams {
		st := s.streams[name]
		if st == nil {
			c.t.Fatalf("stream %s is lost", name)
		}
		consumer := st.Consumer("c")
		if consumer == nil || string(consumer.config) != name || string(st.config) != name || uint64(len(consumer.changes)) != st.last {
			c.t.Fatalf("stream %s has %d sequences, the configuration %q and the consumer %+v", name, st.last, st.config, consumer)
		}
		for seq := uint64(1); seq <= p.last; seq++ {
			m, found := st.Get(seq)
			isSecret := name == "A" && seq == uint64(c.rounds)
			if isSecret && found && p.isDeleted || !isSecret && !bytes.Equal(m.Payload, crashPayload(name, seq)) {
				c.t.Fatalf("message %d of %s is %q", seq, name, m.Payload)
			}
		}
	}
}

// afterKill returns a copy of the disk, in which the same changes are not synced.
func (d *disk) afterKill() *disk {
	after := newDisk(nil)
	after.dirs, after.safeDirs = maps.Clone(d.dirs), maps.Clone(d.safeDirs)
	copies := make(map[*inode]*inode)
	copyNames := func(to, from map[string]*inode) {
		for name, f := range from {
			if copies[f] == nil {
				copies[f] = &inode{slices.Clone(f.data), slices.Clone(f.safe), slices.Clone(f.pending)}
			}
			to[name] = copies[f]
		}
	}
	copyNames(after.names, d.names)
	copyNames(after.safe, d.safe)
	return after
}

// survivals returns patterns for n changes that were not synced: none or all survive, or every second one. With single,
// also each change as the only one that survives, and as the only one that is lost.
func survivals(n int, single bool) []func(i int) bool {
	patterns := []func(int) bool{
		func(int) bool { return false },
		func(int) bool { return true },
		func(i int) bool { return i%2 == 0 },
		func(i int) bool { return i%2 == 1 },
	}
	if n < 2 {
		return patterns[:n+1]
	}
	for k := 0; single && n > 2 && k < n; k++ {
		patterns = append(patterns, func(i int) bool { return i == k }, func(i int) bool { return i != k })
	}
	return patterns
}

// afterPowerLosses returns a disk for each combination of surviving names and surviving sectors.
func (d *disk) afterPowerLosses(singleNames bool) (disks []*disk) {
	all := maps.Clone(d.safe)
	maps.Copy(all, d.names)
	allDirs := maps.Clone(d.safeDirs)
	maps.Copy(allDirs, d.dirs)
	names, dirs := slices.Sorted(maps.Keys(all)), slices.Sorted(maps.Keys(allDirs))
	unsynced, sectors := make(map[string]int), 0
	for _, name := range slices.Concat(dirs, names) {
		if d.dirs[name] != d.safeDirs[name] || d.names[name] != d.safe[name] {
			unsynced[name] = len(unsynced)
		}
		if f := all[name]; f != nil && len(f.pending) > 0 {
			sectors = 2 // or more
		}
	}
	for _, nameSurvives := range survivals(len(unsynced), singleNames) {
		for _, sectorSurvives := range survivals(sectors, false) {
			after, copies := newDisk(nil), make(map[*inode]*inode)
			for _, dir := range dirs {
				if survives := nameSurvives(unsynced[dir]); survives && d.dirs[dir] || !survives && d.safeDirs[dir] {
					after.dirs[dir], after.safeDirs[dir] = true, true
				}
			}
			for _, name := range names {
				f := d.safe[name]
				if nameSurvives(unsynced[name]) {
					f = d.names[name]
				}
				if f == nil || !after.dirs[path.Dir(name)] {
					continue
				}
				if copies[f] == nil {
					i := -1
					data := f.afterCut(func() bool { i++; return sectorSurvives(i) })
					copies[f] = &inode{data: data, safe: slices.Clone(data)}
				}
				after.names[name], after.safe[name] = copies[f], copies[f]
			}
			disks = append(disks, after)
		}
	}
	return disks
}

// hash is the same for disks with the same files and directories, before and after a power loss.
func (d *disk) hash(seed maphash.Seed) (sum uint64) {
	for i, dirs := range []map[string]bool{d.dirs, d.safeDirs} {
		for dir := range dirs {
			sum += maphash.Comparable(seed, [2]uint64{uint64(i), maphash.String(seed, dir)})
		}
	}
	for i, names := range []map[string]*inode{d.names, d.safe} {
		for name, f := range names {
			sum += maphash.Comparable(seed, [4]uint64{uint64(i), maphash.String(seed, name), maphash.Bytes(seed, f.data), maphash.Bytes(seed, f.safe)})
		}
	}
	return sum
}
