//go:build slow

package cli_test

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// resident returns the resident memory of the broker, in bytes.
func (r *brokerProcess) resident(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.cmd.Process.Pid))
	if err != nil {
		t.Skip("resident memory is not available:", err)
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == "VmRSS:" {
			kb, _ := strconv.Atoi(fields[1])
			return kb << 10
		}
	}
	t.Skipf("no VmRSS in %s", text)
	return 0
}

// The system gets the memory of ended subscriptions and clients back within seconds, even if the
// broker is idle.
func TestMemoryComesBack(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector has memory of its own")
	}
	t.Parallel()
	const each = 200_000
	r := runBroker(t, "-p", "-1")
	stays, goes := rawconn.Dial(t, r.url), rawconn.Dial(t, r.url)
	for _, c := range []*rawconn.Conn{stays, goes} { // at once: the broker closes a client that is silent at first
		c.Exchange(t, "CONNECT {\"verbose\":false}\r\nPING\r\n", "PONG")
	}
	before := r.resident(t)
	for _, c := range []*rawconn.Conn{stays, goes} {
		out := bufio.NewWriterSize(c, 64<<10)
		for i := range each {
			fmt.Fprintf(out, "SUB orders.%d.new %d\r\n", i, i)
		}
		if err := out.Flush(); err != nil {
			t.Fatal(err)
		}
		c.Exchange(t, "PING\r\n", "PONG")
	}
	grown := r.resident(t) - before
	if grown < 40<<20 {
		t.Fatalf("%d subscriptions take %d bytes: too little to see it come back", 2*each, grown)
	}
	goes.Close()
	out := bufio.NewWriterSize(stays, 64<<10)
	for i := range each {
		fmt.Fprintf(out, "UNSUB %d\r\n", i)
	}
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
	stays.Exchange(t, "PING\r\n", "PONG")
	begun := time.Now()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for left := grown; left > grown/4; left = r.resident(t) - before {
		if <-tick.C; time.Since(begun) > patience {
			t.Fatalf("of %d bytes %d are still resident", grown, left)
		}
	}
	t.Logf("of %d bytes %d are left after %v", grown, r.resident(t)-before, time.Since(begun))
}
