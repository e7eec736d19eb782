package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/store/vfs"
)

var writeFormat = flag.Bool("write-format", false, "write the samples that are missing in testdata")

const sample1, sample2 = "testdata/version1", "testdata/version2"

// Every later program opens a store of version 1 or 2. testdata has one of each.
func TestStoredByEarlierVersions(t *testing.T) {
	for _, tc := range []struct {
		sample, version string
		content         func(*testing.T, *Store) model
		first, last     byte // kinds of records that the journal must have
	}{
		{sample1, version1, storedByVersion1, recordMessage, recordLastSeq},
		{sample2, version2, storedByVersion2, recordReference, recordReference},
	} {
		if *writeFormat {
			writeSample(t, tc.sample, tc.content)
		}
		dir := copySample(t, tc.sample)
		s, closeStore := onDisk(t, dir)
		if text := tc.content(t, nil).differs(s); text != "" || s.version != tc.version {
			t.Errorf("%s: %q, %s", tc.sample, s.version, text)
		}
		var kinds []byte
		for _, name := range glob(t, dir+"/journal/0*") {
			kinds = append(kinds, kindsIn(t, s.key, name)...)
		}
		for kind := tc.first; kind <= tc.last; kind++ {
			if !slices.Contains(kinds, kind) {
				t.Errorf("%s: the journal has no record of kind %d", tc.sample, kind)
			}
		}
		closeStore()
	}
}

// storedByVersion2 does the same as storedByVersion1, for a store with large messages. Some of them are in the last
// state, and some only in the journal.
func storedByVersion2(t *testing.T, s *Store) model {
	t.Helper()
	objects := &modelStream{config: "objects", consumers: map[string]string{}}
	if s != nil {
		s.Create("OBJECTS", Limits{}, []byte(objects.config))
	}
	for i := range 60 {
		message := modelMessage{subject: "chunk", payload: fmt.Sprint("small ", i)}
		if i%4 == 0 {
			message.payload = strings.Repeat(fmt.Sprint("large ", i, " "), 80)
		}
		objects.append(int64(i), message)
		if s != nil {
			s.Streams()["OBJECTS"].Append(int64(i), []byte(message.subject), nil, []byte(message.payload))
			mustCommit(t, s)
		}
	}
	return model{"OBJECTS": objects}
}

// A state may end with fields that this version does not know.
func TestFieldsOfLaterPrograms(t *testing.T) {
	dir := copySample(t, sample1)
	for _, name := range glob(t, dir+"/streams/*/state*") {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		st := (&Store{cfg: Config{}.withDefaults(), version: version1}).newStream(1)
		if err := st.decode(b); err != nil {
			t.Fatal(err)
		}
		version, body, err := decodeFile(encodeState(st))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, JoinSeq(encodeFile(version, slices.Values(Parts{body, []byte("later")}))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, closeStore := onDisk(t, dir)
	defer closeStore()
	if text := storedByVersion1(t, nil).differs(s); text != "" {
		t.Error(text)
	}
}

func copySample(t *testing.T, sample string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(sample)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("%s: %v, %v", pattern, names, err)
	}
	return names
}

// kindsIn returns the kinds of the records in a journal file.
func kindsIn(t *testing.T, key checksum, name string) (kinds []byte) {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	start := binary.LittleEndian.Uint64(data[fileHead:]) - fileHead
	for at := fileHead; ; {
		records, size := key.frameAt(data[at:], start+uint64(at))
		if records == nil {
			return kinds
		}
		for at += size; len(records) > 0; records = records[recordHead+binary.LittleEndian.Uint32(records[5:]):] {
			kinds = append(kinds, records[0])
		}
	}
}

// storedByVersion1 returns the contents of the sample. If s is not nil, it also writes them to s.
func storedByVersion1(t *testing.T, s *Store) model {
	t.Helper()
	m := model{}
	real := func(name string, do func(*Stream)) {
		if s != nil {
			do(s.Streams()[name])
			mustCommit(t, s)
		}
	}
	create := func(name string, limits Limits, config string) *modelStream {
		m[name] = &modelStream{limits: limits, config: config, consumers: map[string]string{}}
		if s != nil {
			s.Create(name, limits, []byte(config))
		}
		return m[name]
	}
	fill := func(name string, count int) {
		for i := range count {
			message := modelMessage{subject: fmt.Sprint("orders.", i%4), header: "NATS/1.0\r\nA: b\r\n\r\n", payload: fmt.Sprint("message ", i)}
			m[name].append(int64(i), message)
			real(name, func(st *Stream) {
				st.Append(int64(i), []byte(message.subject), []byte(message.header), []byte(message.payload))
			})
		}
	}
	remove := func(name string, seq uint64) {
		m[name].remove(func(m modelMessage) bool { return m.seq == seq })
		real(name, func(st *Stream) { st.Delete(seq) })
	}
	create("ORDERS", Limits{PerSubject: 3}, "{}").consumers["billing"] = "c:12"
	real("ORDERS", func(st *Stream) {
		c := st.PutConsumer("billing", []byte("c"))
		st.AddChange(c, []byte("1"), true)
		st.AddChange(c, []byte("2"), true)
	})
	create("GONE", Limits{Messages: 5}, "")
	create("FULL", Limits{}, "full")
	for _, name := range []string{"ORDERS", "GONE", "FULL"} {
		fill(name, 40)
		remove(name, 39)
	}
	remove("FULL", 7)

	// The following changes are only in the journal, not in a state.
	create("LATE", Limits{}, "late").consumers["c"] = "d:1"
	fill("LATE", 4)
	remove("LATE", 3)
	remove("LATE", 1)
	m["LATE"].last = 9
	real("LATE", func(st *Stream) {
		st.DropBefore(2)
		st.Skip(9)
		st.AddChange(st.PutConsumer("c", []byte("d")), []byte("1"), true)
		st.PutConsumer("removed", nil)
		st.RemoveConsumer("removed")
	})
	if s != nil {
		s.Remove(s.Create("REMOVED", Limits{}, nil))
	}
	return m
}

// writeSample writes a sample, unless it exists: a sample must never change.
func writeSample(t *testing.T, sample string, content func(*testing.T, *Store) model) {
	t.Helper()
	if _, err := os.Stat(sample); err == nil {
		return
	}
	d, err := vfs.Dir(sample)
	if err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, Config{FS: d, Key: 12345, JournalSize: 4000, SegmentSize: 1500, ChunkSize: 300})
	content(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(sample, "lock")); err != nil {
		t.Fatal(err)
	}
}

// The store refuses to open files of a later version, and does not change them. It does not even
// remove files that look like leftovers of a crash. The same holds for a store whose key is lost.
func TestLaterVersion(t *testing.T) {
	later := func(b []byte) []byte {
		copy(b, "vigil-store 999\n")
		return binary.LittleEndian.AppendUint32(b[:len(b)-4], checksum(0).sum(b[:len(b)-4]))
	}
	for _, tc := range []struct {
		what   string
		files  string
		change func([]byte) []byte
		want   error
	}{
		{"a later version", "key*", later, ErrVersion},
		{"a later version that was interrupted", "key", later, ErrVersion},
		{"a stream of a later version", "streams/1/state*", later, ErrVersion},
		{"damaged keys", "key*", func(b []byte) []byte { return append(b, 0) }, errDamaged},
	} {
		dir := copySample(t, sample1)
		for _, name := range glob(t, filepath.Join(dir, tc.files)) {
			b, err := os.ReadFile(name)
			if err == nil {
				err = os.WriteFile(name, tc.change(b), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		before := contents(t, dir)
		d, err := vfs.Dir(dir)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Open(Config{FS: d}); !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", tc.what, err, tc.want)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		if after := contents(t, dir); !bytes.Equal(before, after) {
			t.Errorf("%s: the files changed from\n%.300q\nto\n%.300q", tc.what, before, after)
		}
	}
}

// contents returns all files below a directory except the lock.
func contents(t *testing.T, dir string) (all []byte) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == "lock" {
			return err
		}
		b, err := os.ReadFile(name)
		all = fmt.Appendf(all, "%s: %x\n", name, b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
