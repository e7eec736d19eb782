package broker

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

// TestChurn connects, subscribes and disconnects in all possible ways. Nothing may be
// left in the broker afterwards.
func TestChurn(t *testing.T) {
	testenv.NeedAll(t)
	const workers = 8
	each := testenv.Pick(0, 300, 3000)
	b := startTest(t, Config{})
	before := descriptors(t)
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range each {
				if err := visit(b, w, i); err != nil {
					t.Errorf("visit %d of %d: %v", i, w, err)
					return
				}
			}
		})
	}
	wg.Wait()
	awaitCount(t, b, 0)
	if n := descriptors(t); n > before+5 {
		t.Errorf("%d descriptors are open, %d were", n, before)
	}
	checkLedger(t, b)
	if n := countSubs(b); n != 0 {
		t.Errorf("%d subscriptions are left", n)
	}
	if n := b.liveness.Watched(); n != 0 {
		t.Errorf("%d clients are still watched", n)
	}
}

// visit connects, sends some operations and disconnects.
func visit(b *Broker, worker, i int) error {
	conn, err := net.Dial("tcp", b.Addr().String())
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = fmt.Fprintf(conn, "CONNECT {\"verbose\":false}\r\nSUB a.%d.%d 1\r\nSUB a.> q 2\r\nPUB a.%d 1\r\nx\r\nPING\r\n", worker, i, worker)
	if err != nil {
		return err
	}
	var got strings.Builder
	one := make([]byte, 256)
	for !strings.Contains(got.String(), "PONG\r\n") {
		n, err := conn.Read(one)
		if err != nil {
			return fmt.Errorf("%w after %q", err, got.String())
		}
		got.Write(one[:n])
	}
	switch i % 4 {
	case 1:
		_ = conn.(*net.TCPConn).SetLinger(0) // a reset
	case 2:
		_, _ = io.WriteString(conn, "ZZZ")
	case 3:
		_, _ = io.WriteString(conn, "PUB a.b 100\r\nhalf")
	}
	return nil
}

// descriptors returns the number of this process's open files.
func descriptors(t *testing.T) int {
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Log("descriptors are not counted here:", err)
		return 0
	}
	return len(list)
}
