//go:build slow

package noloss_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// vigil pub writes numbers to a stream, and three vigil sub read it. The server is killed, then its host vanishes without
// a FIN, and then one subscriber is killed. Each prints all numbers in order, and only the killed one may repeat some.
func TestCommandsMissNothing(t *testing.T) {
	t.Parallel()
	for _, name := range []string{lab.Vigil, lab.VigilSecured, lab.NATSServer, lab.NATSServerSecured} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkCommands(t, newStreamServer(t, name, fault.PacketsDropped))
		})
	}
}

func checkCommands(t *testing.T, s *streamServer) {
	awaitSuccess(t, s.vigil(t, nil, "stream add ORDERS --subjects orders.> --dupe-window 1h"))
	const shipping = "sub orders.> --raw --all --durable shipping"
	killed := s.vigil(t, nil, shipping)
	durable := s.vigil(t, nil, "sub orders.> --raw --all --durable billing")
	unnamed := s.vigil(t, nil, "sub orders.> --raw --all")
	input := startNumbers(t)
	pub := s.vigil(t, input.pipe, "pub orders.new - --jetstream")
	awaitNumber(t, input.soon(), killed, durable, unnamed)

	causeLoss(t, s.process.Kill, pub, killed, durable, unnamed)
	s.start(t)
	awaitNumber(t, input.soon(), killed, durable, unnamed)

	causeLoss(t, func() { testenv.Must(t, s.site.Vanish()) }, pub, killed, durable, unnamed)
	testenv.Must(t, s.site.Restore())
	s.start(t)
	awaitNumber(t, input.soon(), killed, durable, unnamed)

	testenv.Must(t, killed.Cmd.Process.Kill())
	testenv.Await(t, "the end of the subscriber", killed.Ended)
	awaitNumber(t, input.soon(), durable)
	restarted := s.vigil(t, nil, shipping)
	awaitNumber(t, input.soon(), restarted)

	last := input.end()
	awaitSuccess(t, pub)
	awaitNumber(t, last, restarted, durable, unnamed)
	checkNumbers(t, "the durable subscriber", printed(t, durable), 1, last)
	checkNumbers(t, "the subscriber without a name", printed(t, unnamed), 1, last)
	before, after := printed(t, killed), printed(t, restarted)
	checkNumbers(t, "the killed subscriber", before, 1, len(before))
	repeats := slices.IndexFunc(after, func(n int) bool { return n > len(before) })
	checkNumbers(t, "the restarted subscriber", after[repeats:], len(before)+1, last)
	if repeats >= len(before) {
		t.Error("the restarted subscriber has lost its position")
	}
	checkReports(t, killed, restarted, durable, unnamed)
	t.Logf("%d numbers; the killed subscriber has repeated %d", last, repeats)
}

// causeLoss calls fail, and waits until each program has reported the loss of its connection.
func causeLoss(t *testing.T, fail func(), programs ...*rig.Program) {
	t.Helper()
	offsets := make([]int, len(programs))
	for i, p := range programs {
		offsets[i] = len(p.Err.String())
	}
	fail()
	for i, p := range programs {
		p.Err.AwaitLine(t, offsets[i], "lost:")
	}
}

func awaitSuccess(t *testing.T, p *rig.Program) {
	t.Helper()
	if status := p.Status(t); status != 0 {
		t.Fatalf("%v ends with status %d", p.Cmd.Args[1:], status)
	}
}

// awaitNumber waits until each subscriber has printed n.
func awaitNumber(t *testing.T, n int, subscribers ...*rig.Program) {
	t.Helper()
	for _, sub := range subscribers {
		sub.Out.AwaitLine(t, 0, strconv.Itoa(n))
	}
}

func printed(t *testing.T, sub *rig.Program) (all []int) {
	t.Helper()
	for _, line := range sub.Out.Lines() {
		all = append(all, testenv.MustGet[int](t)(strconv.Atoi(strings.TrimSpace(line))))
	}
	return all
}

// checkNumbers checks that got has the numbers from first to last, once and in order.
func checkNumbers(t *testing.T, name string, got []int, first, last int) {
	t.Helper()
	for i, n := range got {
		if n != first+i {
			t.Errorf("%s prints %d in the place of %d", name, n, first+i)
			return
		}
	}
	if want := last - first + 1; len(got) != want {
		t.Errorf("%s prints %d numbers, want %d", name, len(got), want)
	}
}

// checkReports checks that no subscriber reports a loss, or a doubt.
func checkReports(t *testing.T, subscribers ...*rig.Program) {
	t.Helper()
	for _, sub := range subscribers {
		sub.Err.AwaitLine(t, 0, "caught up:")
		for _, line := range sub.Err.Lines() {
			isIncomplete := strings.Contains(line, "caught up:") && !strings.Contains(line, "no message was missed")
			if isIncomplete || strings.Contains(line, "may be missing") {
				t.Errorf("%v reports %q", sub.Cmd.Args[1:], line)
			}
		}
	}
}

// numberFeed writes the lines 1, 2, 3 … to a pipe, also during the faults.
type numberFeed struct {
	pipe    *os.File // the end for the publisher
	written atomic.Int64
	isEnded atomic.Bool
	writing sync.WaitGroup
}

func startNumbers(t *testing.T) *numberFeed {
	r, w, err := os.Pipe()
	testenv.Must(t, err)
	f := &numberFeed{pipe: r}
	// Owned by f. Ends with end, which waits for it, or when the pipe has no reader.
	f.writing.Go(func() {
		defer w.Close()
		for !f.isEnded.Load() {
			if _, err := fmt.Fprintln(w, f.written.Add(1)); err != nil {
				return
			}
			time.Sleep(4 * time.Millisecond) // paces the load
		}
	})
	t.Cleanup(func() {
		_ = r.Close() // ends a blocked write
		f.end()
	})
	return f
}

// soon returns a number that is not written yet. A subscriber that prints it has caught up.
func (f *numberFeed) soon() int { return int(f.written.Load()) + 100 }

// end closes the pipe, and returns the last number.
func (f *numberFeed) end() int {
	f.isEnded.Store(true)
	f.writing.Wait()
	return int(f.written.Load())
}
