package brokercmd

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowWriter takes a second for each write.
type slowWriter struct{ text strings.Builder }

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Second)
	return w.text.Write(p)
}

func TestLogQueueReportsDroppedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out slowWriter
		q := startLogQueue("vigil", &out, 4)
		for n := range 6 {
			fmt.Fprintln(q, n)
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		fmt.Fprintln(q, "later")
		q.close()
		want := "0\n1\n2\nvigil: dropped 3 lines of the log: standard error was not read in time\nlater\n"
		if got := out.text.String(); got != want {
			t.Errorf("wrote %q, want %q", got, want)
		}
	})
}

func TestLogQueueWaitsForASlowReaderAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out slowWriter
		var want strings.Builder
		q := startLogQueue("vigil", &out, maxLogQueue)
		for n := range 10_000 {
			fmt.Fprintln(io.MultiWriter(q, &want), n)
		}
		q.close()
		if out.text.String() != want.String() {
			t.Errorf("wrote %d of %d bytes", out.text.Len(), want.Len())
		}
	})
}

func TestLogQueueEndsWithoutAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		q := startLogQueue("vigil", w, 4)
		for n := range 10 {
			fmt.Fprintln(q, n)
		}
		q.close() // synctest fails the test if this blocks forever
	})
}
