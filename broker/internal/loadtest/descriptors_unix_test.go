//go:build slow && unix

package loadtest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// limitDescriptors limits this process to fewDescriptors open files.
func limitDescriptors() error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	limit.Cur = fewDescriptors
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
}

// A broker without free descriptors still serves its clients, does not use CPU time in a
// busy loop, and accepts new clients when there are free descriptors again.
func TestOutOfDescriptors(t *testing.T) {
	t.Parallel()
	const crowd = 150
	b := startChild(t, childConfig{FewDescriptors: true})
	old := b.dial(t, quietConnect)
	rawFlush(t, old, "SUB a 1\r\n")
	var conns []net.Conn
	for range crowd {
		// The kernel completes connections that the broker cannot accept.
		conns = append(conns, b.dial(t, quietConnect))
	}
	testenv.Eventually(t, "no descriptor left", func() bool { return b.descriptors(t) >= fewDescriptors })

	for range 50 {
		rawFlush(t, old, "PUB a 1\r\nx\r\n") // waits for the client's own message, too
	}
	asleep := 0 // consecutive checks
	testenv.Eventually(t, "the broker is idle", func() bool {
		if asleep++; b.runnable(t) {
			asleep = 0
		}
		return asleep == 20
	})
	if n := b.descriptors(t); n < fewDescriptors {
		t.Fatalf("there were %d descriptors all the time", fewDescriptors-n)
	}

	for _, conn := range conns {
		conn.Close()
	}
	fresh := b.dial(t, quietConnect)
	_ = fresh.SetDeadline(time.Now().Add(testenv.Patience))
	rawFlush(t, fresh, "SUB b 1\r\n")
	rawFlush(t, old, "PUB b 1\r\nx\r\n")
	if err := readUntil(fresh, "MSG b 1 1\r\nx\r\n"); err != nil {
		t.Error(err)
	}
}

// runnable reports whether a thread of the broker runs or waits for a CPU. A thread in a busy loop
// always does, however busy the machine is.
func (b *childBroker) runnable(t *testing.T) bool {
	t.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", b.pid))
	if len(threads) == 0 {
		t.Fatal("the broker has no threads")
	}
	for _, path := range threads {
		text, _ := os.ReadFile(path) // the thread may have ended
		// The state follows the name, which is in parentheses.
		if strings.Contains(string(text), ") R ") {
			return true
		}
	}
	return false
}
