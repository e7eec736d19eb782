package subscriber_test

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"vigil/internal/base/jitter"
	"vigil/internal/testenv"
)

// A change that must not alter the reader's behaviour must keep the histories of TestAccounting. A history has the
// steps, the handled messages, the events and the number of requests, with their times.
var (
	recordIn    = flag.String("accounting.record", "", "add the histories of TestAccounting to this directory")
	compareWith = flag.String("accounting.compare", "", "fail if a history of TestAccounting is not in this directory")
)

// maxHistoryRuns limits the runs of a schedule in a comparison. A few schedules have several histories, because Go
// chooses at random between goroutines and timers that are ready at the same instant.
const maxHistoryRuns = 12

func keepsHistories() bool { return *recordIn+*compareWith != "" }

// makeRepeatable removes the other sources of chance.
func makeRepeatable(t *testing.T) {
	jitter.Fix()
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

var randomName = regexp.MustCompile(`[A-Z2-7]{26}`)

func (w *world) historyText() (text string) {
	w.locked(func() { text = fmt.Sprintf("%s\n%d requests\n", strings.Join(w.history, "\n"), w.requests.Load()) })
	return randomName.ReplaceAllString(text, "NAME")
}

// recordOrCompare runs the schedule with this name. run returns its history.
func recordOrCompare(t *testing.T, name string, run func() string) {
	fileFor := func(dir, history string) string {
		return filepath.Join(dir, fmt.Sprintf("%s,%.8x.txt", name, sha256.Sum256([]byte(history))))
	}
	history := run()
	if *recordIn != "" {
		testenv.Must(t, os.WriteFile(fileFor(*recordIn, history), []byte(history), 0o644))
		return
	}
	for runs := 1; ; runs++ {
		_, err := os.Stat(fileFor(*compareWith, history))
		if !errors.Is(err, fs.ErrNotExist) {
			testenv.Must(t, err)
			return
		}
		if runs == maxHistoryRuns {
			t.Fatalf("no file %s,* has this history:\n%s", name, history)
		}
		history = run()
	}
}
