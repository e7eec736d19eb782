package store

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

const writerVariable = "VIGIL_STORE_WRITER"

func TestMain(m *testing.M) {
	if dir, ok := os.LookupEnv(writerVariable); ok {
		runWriter(dir)
		return
	}
	debug.SetGCPercent(800) // the heap is small, so collections would take much of the CPU time
	os.Exit(testenv.Run(m))
}

// runWriter stores numbered messages until the process is killed. It prints the last sequences of
// each batch, and the batch's position after the commit.
func runWriter(dir string) {
	d, err := vfs.Dir(dir)
	if err != nil {
		panic(err)
	}
	s, err := Open(Config{FS: d, JournalSize: 100_000, SegmentSize: 50_000, ChunkSize: 1000})
	if err != nil {
		panic(err)
	}
	batches := make(chan *Batch)
	go func() { // until the process is killed
		for b := range batches {
			if err := b.Commit(); err != nil {
				panic(err)
			}
			fmt.Println(b.position)
		}
	}()
	for {
		for _, name := range []string{"A", "B"} {
			st := s.Streams()[name]
			if st == nil {
				st = s.Create(name, Limits{PerSubject: 300}, nil)
			}
			for range 1 + rand.IntN(10) {
				next := st.State().Last + 1
				st.Append(time.Now().UnixNano(), fmt.Appendf(nil, "s.%d", next%7), nil, numbered(name, next))
			}
		}
		s.Streams()["A"].AddChange(s.Streams()["A"].PutConsumer("c", nil), nil, true)
		// The test reads the last sequences of both streams from this line.
		fmt.Println("staged", s.Streams()["A"].State().Last, s.Streams()["B"].State().Last, s.position)
		batches <- s.Take()
	}
}

// After a process was killed at any time, the store has everything that the process reported as
// committed.
func TestKilledProcess(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	dir := t.TempDir()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	committed := map[string]uint64{"A": 0, "B": 0}
	for round := range testenv.Pick(0, 15, 1000) {
		cmd := exec.Command(program)
		cmd.Env = append(os.Environ(), writerVariable+"="+dir)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewReader(out)
		for range 1 + rand.IntN(400) {
			line, err := lines.ReadString('\n')
			if err != nil {
				t.Fatalf("round %d: the writer ended: %v", round, err)
			}
			recordLine(committed, line)
		}
		_ = cmd.Process.Kill()
		rest, _ := io.ReadAll(lines)
		for line := range strings.Lines(string(rest)) {
			recordLine(committed, line)
		}
		_ = cmd.Wait()
		checkKilled(t, dir, committed)
		if t.Failed() {
			t.Fatalf("round %d", round)
		}
	}
}

// staged has the last sequences of both streams in each batch, by the batch's position.
var staged = make(map[string][2]uint64)

func recordLine(committed map[string]uint64, line string) {
	fields := strings.Fields(line)
	if len(fields) == 4 && strings.HasSuffix(line, "\n") {
		a, _ := strconv.ParseUint(fields[1], 10, 64)
		b, _ := strconv.ParseUint(fields[2], 10, 64)
		staged[fields[3]] = [2]uint64{a, b}
	}
	if len(fields) == 1 && strings.HasSuffix(line, "\n") {
		committed["A"], committed["B"] = staged[fields[0]][0], staged[fields[0]][1]
	}
}

func checkKilled(t *testing.T, dir string, committed map[string]uint64) {
	t.Helper()
	d, err := vfs.Dir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	s, err := Open(Config{FS: d, JournalSize: 100_000, SegmentSize: 50_000, ChunkSize: 1000, Damaged: func(d Damage) { t.Error(d) }})
	if err != nil {
		t.Fatal(err)
	}
	for name, last := range committed {
		if last == 0 {
			continue
		}
		st := s.Streams()[name]
		if st == nil || st.State().Last < last {
			t.Errorf("stream %s does not have message %d, which was committed", name, last)
			continue
		}
		for seq := st.State().First; seq <= st.State().Last; seq++ {
			if m, found := st.Get(seq); !found || string(m.Payload) != string(numbered(name, seq)) {
				t.Errorf("message %d of %s is %q, %v", seq, name, m.Payload, found)
			}
		}
		if n := st.State().Messages; n != min(st.State().Last, 7*300) {
			t.Errorf("stream %s has %d messages", name, n)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
