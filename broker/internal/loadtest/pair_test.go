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
)

// healthyPair is a publisher and a subscriber that check that no message is lost. If they
// run at full speed, tests can measure how other clients slow them down.
type healthyPair struct {
	pub, sub  net.Conn
	fullSpeed bool
	received  atomic.Int64
	// window limits the batches that are sent and not yet received.
	window chan struct{}
	stop   chan struct{}
	failed chan error
}

const (
	pairBatch  = 100
	pairWindow = 64
)

func startPair(t testing.TB, b *childBroker, fullSpeed bool) *healthyPair {
	// An attack can multiply each message by 20,000. A busy machine needs minutes for a full window.
	window := 1
	if fullSpeed {
		window = pairWindow
	}
	p := &healthyPair{
		pub: b.dial(t, quietConnect), sub: b.dial(t, quietConnect),
		fullSpeed: fullSpeed,
		window:    make(chan struct{}, window),
		stop:      make(chan struct{}),
		failed:    make(chan error, 2),
	}
	rawFlush(t, p.sub, "SUB healthy.pair 1\r\n")
	go io.Copy(io.Discard, p.pub)           // ends with the connection
	go func() { p.failed <- p.publish() }() // end waits for this and the next one
	go func() { p.failed <- p.subscribe() }()
	return p
}

// end stops the pair and reports whether a message was lost.
func (p *healthyPair) end(t testing.TB) {
	t.Helper()
	close(p.stop)
	for range 2 {
		if err := <-p.failed; err != nil {
			t.Errorf("the healthy pair: %v", err)
			p.pub.Close() // the other goroutine would wait for the one that has failed
			p.sub.Close()
		}
	}
}

// lastOfPair is the number of the last message.
const lastOfPair = 1<<53 - 1

func (p *healthyPair) publish() error {
	text := make([]byte, 0, 16<<10)
	message := func(n int) {
		text = fmt.Appendf(text, "PUB healthy.pair 64\r\n%016d%s\r\n", n, strings.Repeat("x", 48))
	}
	for n := 0; ; n += pairBatch {
		select {
		case <-p.stop:
			text = text[:0]
			message(lastOfPair)
			_, err := p.pub.Write(text)
			return err
		case p.window <- struct{}{}:
		}
		text = text[:0]
		for i := range pairBatch {
			message(n + i)
		}
		if _, err := p.pub.Write(text); err != nil {
			return fmt.Errorf("publish %d: %w", n, err)
		}
		if !p.fullSpeed { // no rate is checked, so leave the CPU to other tests
			time.Sleep(5 * time.Millisecond) // paces the load
		}
	}
}

func (p *healthyPair) subscribe() error {
	next := 0
	return readOps(p.sub, func(op *wire.Op) (more bool, err error) {
		switch number, _ := strconv.Atoi(string(op.Content[:16])); {
		case number == lastOfPair:
			return false, nil
		case number != next:
			return false, fmt.Errorf("message %d came instead of %d", number, next)
		}
		if next++; next%pairBatch == 0 {
			<-p.window
		}
		p.received.Add(1)
		return true, nil
	})
}

// pairSlice is the time over which a rate is measured: long enough for several batches, short
// enough to notice a stall.
const pairSlice = 100 * time.Millisecond

// rates returns the messages per second in each pairSlice of a duration.
func (p *healthyPair) rates(over time.Duration) []float64 {
	tick := time.NewTicker(pairSlice)
	defer tick.Stop()
	var list []float64
	for last, at := p.received.Load(), time.Now(); time.Duration(len(list))*pairSlice < over; {
		now := <-tick.C
		n := p.received.Load()
		list = append(list, float64(n-last)/now.Sub(at).Seconds())
		last, at = n, now
	}
	return list
}

func median(list []float64) float64 { return quantile(list, 0.5) }

func quantile(list []float64, q float64) float64 {
	sorted := slices.Sorted(slices.Values(list))
	return sorted[int(q*float64(len(sorted)-1))]
}
