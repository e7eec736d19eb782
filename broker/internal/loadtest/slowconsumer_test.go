//go:build slow

package loadtest

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// Each subscriber that keeps up receives a flow of 20 MB a second.
const (
	neighbours       = 8
	flowSize         = 4096
	flowPerSecond    = 5000
	flowBatch        = 50
	maxNeighbourLoss = 0.05 // the largest part of the rate that may be missing in any second
)

// One subscriber stops reading, or ten at the same time. The broker closes their connections. The
// other subscribers lose no message, and in any second they get at least 95 % of their usual rate.
// With nats-server, they get 5 % for ten seconds.
func TestNeighboursOfStuckConsumers(t *testing.T) {
	testenv.NeedLong(t)
	if testenv.Race {
		t.Skip("only without the race detector: it measures rates")
	}
	for _, stuck := range []int{1, 10} {
		t.Run(fmt.Sprint(stuck), func(t *testing.T) {
			for range 3 { // another process may use the CPU for a second
				if worst := worstSecond(t, stuck); worst >= 1-maxNeighbourLoss {
					return
				}
			}
			t.Errorf("in the worst second the neighbours have less than %.0f %% of their rate, every time", 100*(1-maxNeighbourLoss))
		})
	}
}

// worstSecond returns the lowest rate of the other subscribers in any second, as a part of the
// published rate.
func worstSecond(t *testing.T, stuck int) float64 {
	b := startChild(t, childConfig{})
	f := &flow{failed: make(chan error, neighbours+1), stop: make(chan struct{})}
	for range neighbours {
		conn := b.dial(t, quietConnect)
		rawFlush(t, conn, "SUB flow 1\r\n")
		go func() { f.failed <- f.read(conn) }() // the test waits for it below
	}
	pub := b.dial(t, quietConnect)
	go io.Copy(io.Discard, pub)                // ends with the connection
	go func() { f.failed <- f.publish(pub) }() // the test waits for it below
	calm := f.seconds(2)
	before := b.memory(t, "VmRSS")
	descriptors := b.descriptors(t)
	for range stuck {
		conn := b.dial(t, "")
		_ = conn.(*net.TCPConn).SetReadBuffer(4 << 10)
		_, _ = io.WriteString(conn, quietConnect+"SUB flow 1\r\n")
	}
	beside := f.seconds(6)
	close(f.stop)
	for range neighbours + 1 {
		if err := <-f.failed; err != nil {
			t.Error(err)
		}
	}
	worst := slices.Min(beside) / (neighbours * flowPerSecond)
	t.Logf("messages in a second: %.0f; with %d stuck subscribers: %.0f; these used %d MiB",
		calm, stuck, beside, (b.memory(t, "VmHWM")-before)>>20)
	if n := b.descriptors(t); n > descriptors {
		t.Errorf("%d descriptors are open, before it were %d: the broker must close stuck clients", n, descriptors)
	}
	return worst
}

// flow publishes numbered messages at a constant rate and checks what the subscribers receive.
type flow struct {
	received atomic.Int64
	failed   chan error
	stop     chan struct{}
}

// seconds returns the number of messages that all subscribers received in each of n seconds.
func (f *flow) seconds(n int) []float64 {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var list []float64
	for last := f.received.Load(); len(list) < n; {
		<-tick.C
		now := f.received.Load()
		list = append(list, float64(now-last))
		last = now
	}
	return list
}

func (f *flow) publish(conn net.Conn) error {
	pad := strings.Repeat("x", flowSize-16)
	var text []byte
	begun, n := time.Now(), 0
	tick := time.NewTicker(time.Second / (flowPerSecond / flowBatch))
	defer tick.Stop()
	for {
		text = text[:0]
		// If the ticker was late, publish the missing messages now.
		for due := int(time.Since(begun).Seconds() * flowPerSecond); n < due; n++ {
			text = fmt.Appendf(text, "PUB flow %d\r\n%016d%s\r\n", flowSize, n, pad)
		}
		select {
		case <-f.stop:
			text = fmt.Appendf(text, "PUB flow 16\r\n%016d\r\n", lastOfPair)
			_, err := conn.Write(text)
			return err
		case <-tick.C:
		}
		if _, err := conn.Write(text); err != nil {
			return fmt.Errorf("publish %d: %w", n, err)
		}
	}
}

func (f *flow) read(conn net.Conn) error {
	next := 0
	return readOps(conn, func(op *wire.Op) (more bool, err error) {
		switch number, _ := strconv.Atoi(string(op.Content[:16])); {
		case number == lastOfPair:
			return false, nil
		case number != next:
			return false, fmt.Errorf("message %d came instead of %d", number, next)
		}
		next++
		f.received.Add(1)
		return true, nil
	})
}

// readOps calls each for every message from conn until each returns false. It answers PINGs.
func readOps(conn net.Conn, each func(*wire.Op) (more bool, err error)) error {
	parser := wire.Parser{Side: wire.FromBroker}
	buf, kept := make([]byte, 256<<10), 0
	for {
		_ = conn.SetReadDeadline(time.Now().Add(testenv.Patience))
		n, err := conn.Read(buf[kept:])
		if err != nil {
			return err
		}
		have, taken := buf[:kept+n], 0
		for {
			var op wire.Op
			n, err := parser.Next(have[taken:], &op)
			if err != nil {
				return err
			}
			if n == 0 {
				break
			}
			taken += n
			switch op.Kind {
			case wire.Ping:
				_, _ = io.WriteString(conn, wire.PongLine)
			case wire.Msg:
				if more, err := each(&op); !more {
					return err
				}
			}
		}
		kept = copy(buf, have[taken:])
	}
}
