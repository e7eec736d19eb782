//go:build slow

package twoservers_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/merge"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// The clients that BenchmarkReceiveCPU compares. The names are used in units.
const (
	natsGo           = "nats.go"
	natsGoTwoServers = "guard.Subscribe"
	vigilOneLine     = "NoSecondLine"
	vigilDefault     = "default"
	vigilRedundant   = "Redundant"
)

// BenchmarkReceiveCPU measures the CPU time that a subscriber's process needs for a message of 128 bytes. Each iteration
// runs all clients in turn, at the same cluster. The publisher's server is neither the main nor the second one, so both
// copies of a message pass a route. The results are nanoseconds for a message, and their ratios to those of nats.go.
func BenchmarkReceiveCPU(b *testing.B) {
	servers := startServerProcesses(b, "")
	nc, err := nats.Connect(servers[2].URL(), nats.Timeout(testenv.Patience), nats.NoReconnect())
	testenv.Must(b, err)
	defer nc.Close()
	for _, l := range []load{{"paced", 150_000, 50_000}, {"flat-out", 2_000_000, 0}} {
		b.Run(l.name, func(b *testing.B) {
			clients := []string{natsGo, natsGoTwoServers, vigilOneLine, vigilDefault, vigilRedundant}
			cpu, rounds := make(map[string]time.Duration), 0
			for b.Loop() {
				for i := range clients {
					name := clients[(i+rounds)%len(clients)] // no client is always the first
					cpu[name] += l.measure(b, nc, counterConfig{Client: name, URLs: servers[0].URL() + "," + servers[1].URL()})
				}
				rounds++
			}
			b.ReportMetric(0, "ns/op")
			for name, used := range cpu {
				b.ReportMetric(float64(used)/float64(rounds*l.messages), name+"-ns/msg")
				if name != natsGo {
					b.ReportMetric(float64(used)/float64(cpu[natsGo]), name+"/"+natsGo)
				}
			}
		})
	}
}

// BenchmarkManySubscriptions measures the CPU time until subscriptions of the guard are protected, and while they are idle.
func BenchmarkManySubscriptions(b *testing.B) {
	servers := startServerProcesses(b, "")
	const idleTime = 3 * time.Second
	start, idle := make(map[int]time.Duration), make(map[int]time.Duration)
	for b.Loop() {
		for _, n := range []int{1000, 10_000} {
			goroutines := runtime.NumGoroutine()
			nc, err := nats.Connect(servers[0].URL(), nats.Timeout(testenv.Patience), guard.Option(guard.Config{}))
			testenv.Must(b, err)
			before := settledCPU()
			for i := range n {
				_, err := guard.Subscribe(nc, fmt.Sprint("idle.", i), func(*nats.Msg) {})
				testenv.Must(b, err)
			}
			testenv.Eventually(b, "protection", func() bool { return guard.Status(nc).Protection == subscriber.Protected })
			start[n] += ownCPU() - before
			before = settledCPU()
			time.Sleep(idleTime) // the length of the measurement
			idle[n] += ownCPU() - before
			nc.Close()
			testenv.Eventually(b, "the end of the subscriptions", func() bool { return runtime.NumGoroutine() <= goroutines })
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(start[10_000].Seconds()/float64(b.N), "s-for-10000")
	b.ReportMetric(float64(start[10_000])/float64(start[1000]), "10000/1000")
	b.ReportMetric(100*float64(idle[10_000])/float64(idleTime)/float64(b.N), "%-idle")
}

// settledCPU returns ownCPU after the garbage of the earlier work is collected.
func settledCPU() time.Duration {
	debug.FreeOSMemory()
	return ownCPU()
}

func ownCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// load is a number of messages, and their rate per second. A rate of 0 is as fast as the subscriber receives them.
type load struct {
	name           string
	messages, rate int
}

// measurements counts the calls of measure, so that each has its own subject.
var measurements atomic.Int64

// measure starts a subscriber, and returns its CPU time for the messages of the load.
func (l load) measure(b *testing.B, nc *nats.Conn, cfg counterConfig) time.Duration {
	// Messages of the last measurement can still be on their way to the slower server.
	cfg.Subject = fmt.Sprintf("%05d", measurements.Add(1))
	counter := startProcess[int, counterStats](b, "counter", cfg)
	defer counter.kill()
	testenv.Eventually(b, "the subscription at the publisher's server", func() bool {
		testenv.Must(b, nc.Publish(cfg.Subject, nil))
		return counter.call(0).HasProbe
	})
	const window = 20_000 // twice as many messages fit into the queue of a subscription
	data, sent := payload(0, 128), 0
	send := func(messages int) counterStats {
		began := time.Now()
		for i := range messages {
			switch {
			case l.rate > 0 && i%(l.rate/1000) == 0:
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(l.rate)))) // paces the load
			case l.rate == 0 && i%window == 0:
				counter.call(sent - window)
			}
			binary.BigEndian.PutUint64(data, uint64(sent))
			testenv.Must(b, nc.Publish(cfg.Subject, data))
			sent++
		}
		return counter.call(sent)
	}
	before := send(l.messages / 5) // the buffers grow
	after := send(l.messages)
	if after.Problem != "" {
		b.Errorf("%s: %s", cfg.Client, after.Problem)
	}
	return after.CPU - before.CPU
}

type counterConfig struct{ Client, URLs, Subject string }

type counterStats struct {
	CPU      time.Duration // of the process, in user mode and in the kernel
	HasProbe bool          // an empty message has arrived; such messages are not counted
	Problem  string        // why the measurement is not valid, or empty
}

// beCounter runs a subscriber that counts messages. A request is the count to wait for.
func beCounter(cfg counterConfig) (func(count int) (counterStats, error), error) {
	var count, wanted, misplaced atomic.Int64
	var hasProbe atomic.Bool
	reached := make(chan struct{}, 1)
	problem, err := subscribeCounter(cfg, func(data []byte) {
		if len(data) == 0 {
			hasProbe.Store(true)
			return
		}
		n := count.Add(1)
		if int64(numberOf(data)) != n-1 {
			misplaced.Add(1)
		}
		if n == wanted.Load() {
			select {
			case reached <- struct{}{}:
			default:
			}
		}
	})
	return func(want int) (counterStats, error) {
		wanted.Store(int64(want))
		for count.Load() < int64(want) {
			select {
			case <-reached:
			case <-time.After(testenv.Patience):
				return counterStats{}, fmt.Errorf("%s has received %d of %d messages", cfg.Client, count.Load(), want)
			}
		}
		s := counterStats{CPU: ownCPU(), HasProbe: hasProbe.Load(), Problem: problem()}
		if n := misplaced.Load(); n > 0 {
			s.Problem = fmt.Sprintf("%d messages were not in their place", n)
		}
		return s, nil
	}, err
}

// subscribeCounter subscribes with one of the clients. problem returns the reason why a measurement is not valid, or "".
func subscribeCounter(cfg counterConfig, handle func([]byte)) (problem func() string, err error) {
	if cfg.Client == natsGo {
		nc, err := nats.Connect(cfg.URLs, nats.Timeout(testenv.Patience), nats.NoReconnect())
		if err != nil {
			return nil, err
		}
		_, err = nc.Subscribe(cfg.Subject, func(m *nats.Msg) { handle(m.Data) })
		return func() string { return "" }, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	if cfg.Client == natsGoTwoServers {
		return subscribeGuardedCounter(ctx, cfg, handle)
	}
	protected, onEvent := untilProtected(ctx)
	sub, err := subscriber.Connect(ctx, cfg.URLs, subscriber.Config{
		NoSecondLine:    cfg.Client == vigilOneLine,
		IgnoreAnnounced: true,
		OnEvent:         onEvent,
	})
	if err != nil {
		return nil, err
	}
	var opts []subscriber.Option
	isRedundant := cfg.Client == vigilRedundant
	if isRedundant {
		opts = append(opts, subscriber.Redundant())
	}
	if _, err := sub.SubscribeFunc(cfg.Subject, func(m *subscriber.Msg) { handle(m.Data) }, opts...); err != nil {
		return nil, err
	}
	if isRedundant {
		<-protected
		awaitEndOfStart(sub.Status)
	}
	return func() string {
		status, stats := sub.Status(), sub.Stats().Connection
		if stats.Losses > 0 || isRedundant && (status.Protection != subscriber.Protected || stats.SecondLines != 1) {
			return fmt.Sprintf("%d losses, %d second lines, protection %v (%v)", stats.Losses, stats.SecondLines, status.Protection, status.ProtectionErr)
		}
		return ""
	}, ctx.Err()
}

// awaitEndOfStart waits for a PONG after the start of a second line. Messages from that start would stay in its tables
// for some seconds, and this benchmark is for the time after.
func awaitEndOfStart(status func() connection.Status) {
	end := time.Now().Add(4 * merge.Overlap)                           // twice its length
	testenv.Poll(func() bool { return status().LastHeard.After(end) }) // a silent server is reported as a loss
}

// untilProtected returns a channel that is closed when onEvent gets an EventProtected, or when ctx ends.
func untilProtected(ctx context.Context) (done <-chan struct{}, onEvent func(connection.Event)) {
	ctx, cancel := context.WithCancel(ctx)
	return ctx.Done(), func(e connection.Event) {
		if e.Kind == connection.EventProtected {
			cancel()
		}
	}
}

// subscribeGuardedCounter is subscribeCounter for guard.Subscribe.
func subscribeGuardedCounter(ctx context.Context, cfg counterConfig, handle func([]byte)) (problem func() string, err error) {
	protected, onEvent := untilProtected(ctx)
	// The guard tries the servers in this order, so it does not choose the publisher's.
	nc, err := nats.Connect(cfg.URLs, nats.Timeout(testenv.Patience), nats.DontRandomize(), guard.Option(guard.Config{OnEvent: onEvent}))
	if err != nil {
		return nil, err
	}
	_, err = guard.Subscribe(nc, cfg.Subject, func(m *nats.Msg) { handle(m.Data) })
	if err != nil {
		return nil, err
	}
	<-protected
	awaitEndOfStart(func() connection.Status { return guard.Status(nc) })
	return func() string {
		r := guard.Client(nc).Report()
		if r.Stats.Losses > 0 || r.Status.Protection != connection.Protected || r.Stats.SecondLines != 1 {
			return fmt.Sprintf("%d losses, %d second lines, protection %v (%v)", r.Stats.Losses, r.Stats.SecondLines, r.Status.Protection, r.Status.ProtectionErr)
		}
		return ""
	}, ctx.Err()
}
