//go:build slow

package loadtest

import (
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// During an attack, the broker's memory stays near the budget. A correct pair of clients
// loses no message, and keeps at least half of its message rate, or more if the attackers
// only connect. The rate is only checked with VIGIL_TEST=long, because it needs an idle machine.
// Amplification has no minimum rate: BenchmarkAmplification reports it.
func TestMemoryBudget(t *testing.T) {
	if testenv.Race {
		t.Skip("without the race detector: it measures memory")
	}
	many := testenv.Pick(0, 1000, crowd)
	tries := 1
	if testenv.Long() {
		tries = 3 // the machine may be busy at times
	}
	for _, a := range []struct {
		attack
		// flood is the size of messages to the attack's subscribers, perSecond their
		// rate.
		flood, perSecond int
		keeps            float64 // share of its rate that the pair must keep
	}{
		{attack{Action: "unfinished", Connections: many, Pace: time.Second / 1000}, 0, 0, 0.5},
		{attack{Action: "stuck", Connections: 100, Pace: time.Second / 50}, 64 << 10, 50, 0.5},
		{attack{Action: "subscriptions", Connections: 1, Pace: 4 * time.Second}, 0, 0, 0.5},
		{amplification, amplifiedSize, amplifiedPerSecond, 0},
		{attack{Action: "hello", Connections: many, Pace: time.Second / 1000}, 0, 0, 0.7},
		{attack{Action: "half TLS hellos", Connections: many, Pace: time.Second / 1000}, 0, 0, 0.7},
		{attack{Action: "TLS hellos", Connections: many, Pace: time.Second / 1000}, 0, 0, 0.7},
		{attack{Action: "wrong logins", Connections: many, Pace: time.Second / 1000}, 0, 0, 0.7},
	} {
		t.Run(a.Action, func(t *testing.T) {
			if !testenv.Long() { // then only memory is checked
				t.Parallel()
			}
			for range tries {
				if kept := rateKept(t, a.attack, a.flood, a.perSecond); t.Failed() || kept >= a.keeps || !testenv.Long() {
					return
				}
			}
			t.Errorf("the pair keeps less than %.0f %% of its rate, every time", 100*a.keeps)
		})
	}
}

// amplification makes the broker copy each message 20,000 times for clients that read nothing.
var amplification = attack{Action: "amplification", Connections: 20, Pace: time.Second / 10}

// A publisher sends large messages during the amplification.
const (
	amplifiedSize      = 1 << 20
	amplifiedPerSecond = 2
)

// BenchmarkAmplification reports the message rate of a correct pair of clients before and during the amplification, at
// Vigil's broker and at nats-server. nats-server has no memory budget, and may queue 64 MiB for each attacker.
func BenchmarkAmplification(b *testing.B) {
	b.Run("vigil", func(b *testing.B) { benchmarkAmplification(b, childConfig{MemoryBudget: 256 << 20}) })
	b.Run("nats-server", func(b *testing.B) { benchmarkAmplification(b, childConfig{NATSServer: true}) })
}

func benchmarkAmplification(b *testing.B, cfg childConfig) {
	child := startChild(b, cfg)
	pair := startPair(b, child, true)
	pair.rates(500 * time.Millisecond) // until it has reached its full speed
	before := median(pair.rates(2 * time.Second))

	floodAt(b, child, amplifiedSize, time.Second/amplifiedPerSecond)
	a := amplification
	a.Addr = child.addr
	_, _, endAttack := startSelf(b, attackVariable, a)
	var during []float64
	for b.Loop() {
		during = append(during, pair.rates(8*time.Second)...)
	}
	endAttack()
	pair.end(b)

	b.ReportMetric(0, "ns/op") // hides the fixed duration
	b.ReportMetric(before, "msgs/s-before")
	b.ReportMetric(median(during), "msgs/s-during")
	b.ReportMetric(100*median(during)/before, "%-kept")
	b.ReportMetric(float64(child.memory(b, "VmHWM")>>20), "peak-MiB")
}

// rateKept returns the share of its rate that a correct pair of clients keeps during an
// attack. It fails if the broker uses more memory than the budget allows.
func rateKept(t *testing.T, a attack, flood, perSecond int) float64 {
	budget := testenv.Pick(0, 128<<20, 256<<20)
	cfg := childConfig{MemoryBudget: budget}
	if strings.Contains(a.Action, "TLS") || a.Action == "wrong logins" {
		ca := pki.New(t)
		cfg.CertFile, cfg.KeyFile = ca.Write(ca.Issue("127.0.0.1"))
	}
	b := startChild(t, cfg)
	a.Addr = b.addr
	idle := b.memory(t, "VmRSS")
	pair := startPair(t, b, testenv.Long())
	measured := pairSlice
	if testenv.Long() {
		pair.rates(500 * time.Millisecond) // until it has reached its full speed
		measured = 2 * time.Second
	}
	alone := pair.rates(measured)
	begun := time.Now()
	if flood > 0 {
		floodAt(t, b, flood, time.Second/time.Duration(perSecond))
	}
	_, _, end := startSelf(t, attackVariable, a)
	opened := time.Since(begun)
	beside := pair.rates(testenv.Pick(0, time.Second, 8*time.Second))
	pair.end(t)
	end()
	peak, most := b.memory(t, "VmHWM"), budget*13/10+idle+a.Connections*idleCost
	t.Logf("all open after %v; the pair: median %.0f messages per second alone, %.0f during the attack, lowest %.0f; memory: peak %d MiB, most %d MiB",
		opened, median(alone), median(beside), quantile(beside, 0), peak>>20, most>>20)
	if peak > most {
		t.Errorf("%d MiB were resident, want at most %d", peak>>20, most>>20)
	}
	return median(beside) / median(alone)
}

// idleCost is the limit for the memory of an idle connection, in bytes.
const idleCost = 10 << 10

// crowd is the number of connections that two processes with 20,000 descriptors can have,
// with some reserve.
const crowd = 15_000

// floodAt publishes to the subscribers of an attack until the broker ends.
func floodAt(t testing.TB, b *childBroker, size int, per time.Duration) {
	pub := b.dial(t, quietConnect)
	go io.Copy(io.Discard, pub) // ends with the connection
	message := "PUB flood " + strconv.Itoa(size) + "\r\n" + strings.Repeat("x", size) + "\r\n"
	go func() { // ends with the connection
		pace := time.NewTicker(per)
		defer pace.Stop()
		for range pace.C {
			if _, err := io.WriteString(pub, message); err != nil {
				return
			}
		}
	}()
}
