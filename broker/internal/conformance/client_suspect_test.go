package conformance

import (
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

// A member of a queue group vanishes. Its messages are lost only until it is suspect. Then the
// other members get all messages. When it answers again, it gets its share again.
func TestSuspectMemberIsPassedOver(t *testing.T) {
	bubble(t, broker.Config{}, func(t *testing.T, n *memnet.Network) {
		gone, stays, pub := dialMem(t, n), dialMem(t, n), dialMem(t, n)
		counts := make([]int, 2)
		var mu sync.Mutex
		var members sync.WaitGroup
		for i, m := range []*rawClient{gone, stays} {
			m.ready(quiet)
			m.write("SUB work q 1\r\n")
			m.flush()
			members.Go(func() {
				m.hear(func() {
					mu.Lock()
					counts[i]++
					mu.Unlock()
				})
			})
			_ = m.Conn.SetReadDeadline(time.Time{})
		}
		pub.ready(quiet)
		_ = pub.Conn.SetReadDeadline(time.Time{})
		members.Go(func() { pub.hear(func() {}) })
		// publish sends a message every 10 ms. It returns how many messages each member got.
		publish := func(d time.Duration) (toGone, toStays int) {
			mu.Lock()
			clear(counts)
			mu.Unlock()
			for range d / (10 * time.Millisecond) {
				pub.write("PUB work 1\r\nx\r\n")
				time.Sleep(10 * time.Millisecond)
			}
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			return counts[0], counts[1]
		}
		if a, b := publish(5 * time.Second); a < 150 || b < 150 || a+b != 500 {
			t.Errorf("both healthy: %d and %d of 500", a, b)
		}
		n.Cut(gone.Conn.LocalAddr().String())
		// The member is suspect after at most 2.5 s. About half of the 250 messages are lost.
		_, b := publish(2500 * time.Millisecond)
		if lost := 250 - b; lost < 30 || lost > 160 {
			t.Errorf("%d messages were lost before suspicion, want about half of 100 to 250", lost)
		}
		if _, b := publish(5 * time.Second); b != 500 {
			t.Errorf("while it is suspect %d of 500 reach the other", b)
		}
		n.Heal(gone.Conn.LocalAddr().String())
		publish(100 * time.Millisecond)
		if a, b := publish(5 * time.Second); a < 150 || b < 150 || a+b != 500 {
			t.Errorf("healthy again: %d and %d of 500", a, b)
		}
		for _, c := range []*rawClient{gone, stays, pub} {
			c.Conn.Close()
		}
		members.Wait()
	})
}

// hear answers PINGs and calls got for each message, until the connection ends.
func (c *rawClient) hear(got func()) {
	for {
		line, err := c.In.ReadString('\n')
		switch {
		case err != nil:
			return
		case line == "PING\r\n":
			c.write("PONG\r\n")
		case strings.HasPrefix(line, "MSG"):
			got()
		}
	}
}

// A client that reads slowly has megabytes in its queue. The broker sends PINGs before that data,
// so the client can answer and stays connected.
func TestSlowReaderIsNotStale(t *testing.T) {
	testenv.NeedAll(t)
	cfg := broker.Config{PingInterval: 2 * time.Second}
	bubble(t, cfg, func(t *testing.T, n *memnet.Network) {
		slow, pub := dialMem(t, n), dialMem(t, n)
		slow.ready(quiet)
		slow.write("SUB a 1\r\n")
		slow.flush()
		pub.ready(quiet)
		message := "PUB a 65536\r\n" + strings.Repeat("x", 1<<16) + "\r\n"
		for range 500 { // 31 MiB; the broker delays the publisher a little
			pub.write(message)
		}
		pub.flush()
		pub.Conn.Close()
		_ = slow.Conn.SetReadDeadline(time.Time{})
		payload := make([]byte, 1<<16+2)
		pings := 0
		for got := 0; got < 500; {
			line, err := slow.In.ReadString('\n')
			if err != nil {
				t.Fatalf("after %d messages, %d PINGs: %v", got, pings, err)
			}
			if line == "PING\r\n" {
				pings++
				slow.write("PONG\r\n")
				continue
			}
			if _, err := io.ReadFull(slow.In, payload); err != nil {
				t.Fatal(err)
			}
			got++
			time.Sleep(50 * time.Millisecond) // 25 s in total
		}
		if pings < 5 {
			t.Errorf("only %d PINGs came in time", pings)
		}
		slow.Conn.Close()
	})
}
