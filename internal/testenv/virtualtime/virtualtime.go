// Package virtualtime runs tests in a bubble of testing/synctest, also with the race detector.
package virtualtime

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"vigil/internal/testenv"
)

// Test is synctest.Test. With the race detector, the process has only one processor meanwhile.
//
// In Go 1.26, all timers of a bubble share one context of the race detector, and a goroutine that finds its timer due
// runs that timer itself. If two do so at the same instant, the race detector crashes (go.dev/issue/78156). It finds
// races with one processor, too, because it looks for missing synchronization.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if testenv.Race {
		bubbles.enter()
		defer bubbles.leave()
	}
	synctest.Test(t, f)
}

// Parallel is t.Parallel for a test that calls Test. Such a test never waits, so it would keep the processors from the
// tests in real time, whose round trips then take much longer. So only the subtests of one test run side by
// side, and that test must not call t.Parallel. With the race detector, they have only one processor, and run in turn.
func Parallel(t *testing.T) {
	isSubtest := strings.Contains(t.Name(), "/")
	if isSubtest && !testenv.Race {
		t.Parallel()
	}
}

var bubbles oneProcessor

// oneProcessor keeps GOMAXPROCS at 1 until the last of several parallel tests has left.
type oneProcessor struct {
	mu     sync.Mutex
	tests  int
	before int // GOMAXPROCS before the first test
}

func (p *oneProcessor) enter() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tests == 0 {
		p.before = runtime.GOMAXPROCS(1)
	}
	p.tests++
}

func (p *oneProcessor) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tests--
	if p.tests == 0 {
		runtime.GOMAXPROCS(p.before)
	}
}
