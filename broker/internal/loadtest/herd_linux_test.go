//go:build slow

package loadtest

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// Many clients connect while the broker is busy. Each of them gives up twice, and waits
// for an answer only at the third attempt. The broker sends no INFO on abandoned
// connections. So it needs about as much time as for the same clients connecting one
// after the other.
func TestHerdThatGivesUp(t *testing.T) {
	t.Parallel()
	const herd, givesUp = 1000, 2
	testenv.NeedDescriptors(t, herd)
	if n := backlog(t); n < (1+givesUp)*herd {
		t.Skipf("the system lets only %d connections wait", n)
	}
	b := startChild(t, childConfig{})
	used, begun := b.cpuTime(t), time.Now()
	inTurns(herd, 100, func() { visitOn(t, b.knock(t)) })
	t.Logf("in good order: %v, %v of processor time", time.Since(begun), b.cpuTime(t)-used)
	before := visitOn(t, b.knock(t))

	b.signal(t, syscall.SIGSTOP) // simulates a very busy broker
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(b.pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("the broker does not stop: %v, %v", status, err)
	}
	conns := make(chan net.Conn, herd)
	inTurns(herd, 100, func() {
		for range givesUp {
			b.knock(t).Close()
		}
		conns <- b.knock(t)
	})
	used, begun = b.cpuTime(t), time.Now()
	b.signal(t, syscall.SIGCONT)
	inTurns(herd, herd, func() { visitOn(t, <-conns) })
	t.Logf("as a herd: %v, %v of processor time", time.Since(begun), b.cpuTime(t)-used)
	// The last few connections of the backlog get INFO without a check.
	const clientsPerTurn = 8 // as in the broker's acceptor
	if greeted := int(visitOn(t, b.knock(t)) - before - 1); greeted > herd+clientsPerTurn {
		t.Errorf("%d connections got INFO, want the %d that waited and few others", greeted, herd)
	}
}

// inTurns calls f n times, at most limit times concurrently.
func inTurns(n, limit int, f func()) {
	var all sync.WaitGroup
	turns := make(chan struct{}, limit)
	for range n {
		turns <- struct{}{}
		all.Go(func() {
			f()
			<-turns
		})
	}
	all.Wait()
}

// knock connects and sends nothing.
func (b *childBroker) knock(t *testing.T) net.Conn {
	conn, err := net.Dial("tcp", b.addr)
	if err != nil {
		t.Error(err)
		conn, _ = net.Pipe()
		conn.Close()
	}
	return conn
}

// visitOn exchanges some messages over an open connection, and closes it. It returns the
// client ID.
func visitOn(t *testing.T, conn net.Conn) (id uint64) {
	defer conn.Close()
	id, err := readID(conn)
	for _, text := range []string{quietConnect + "PING\r\n", "SUB herd 1\r\nPING\r\n"} {
		if err == nil {
			_, err = io.WriteString(conn, text)
		}
		if err == nil {
			err = readUntil(conn, wire.PongLine)
		}
	}
	if err != nil {
		t.Error(err)
	}
	return id
}

// readID reads INFO and returns the client ID.
func readID(conn net.Conn) (uint64, error) {
	_ = conn.SetReadDeadline(time.Now().Add(testenv.Patience))
	line := make([]byte, 4096)
	n, err := conn.Read(line)
	if err != nil {
		return 0, err
	}
	_, text, _ := strings.Cut(string(line[:n]), `"client_id":`)
	var id uint64
	if _, err := fmt.Sscan(text[:strings.IndexAny(text+",", ",}")], &id); err != nil {
		return 0, fmt.Errorf("no client_id in %q", line[:n])
	}
	return id, nil
}

func (b *childBroker) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(b.pid, s); err != nil {
		t.Fatal(err)
	}
}

// backlog returns how many connections the kernel queues for a listening socket.
func backlog(t *testing.T) int {
	text, err := os.ReadFile("/proc/sys/net/core/somaxconn")
	if err != nil {
		t.Skip(err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return n
}

// cpuTime returns the CPU time that the broker has used. It is the sum of the 14th
// and 15th field of /proc/PID/stat, in hundredths of a second.
func (b *childBroker) cpuTime(t *testing.T) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), ") ") // the second field is a name in parentheses
	fields := strings.Fields(rest)
	if len(fields) < 13 {
		t.Fatalf("/proc/%d/stat: %q", b.pid, text)
	}
	var ticks int
	for _, field := range fields[11:13] {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}
