//go:build slow && unix

package subscriber_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// costClient has the measured operations of one library, with its default settings.
type costClient struct {
	subscribe func(subject string) error
	read      func(kind, name string) error
	flush     func() error
	close     func()
}

// BenchmarkCosts measures the CPU time of operations that cost more than with nats.go:
//
//	go test -tags slow -run "^$" -bench Costs -benchtime 1x ./subscriber
func BenchmarkCosts(b *testing.B) {
	program := filepath.Join(b.TempDir(), "nats-server")
	out, err := exec.Command("go", "build", "-ldflags=-w", "-o", program, "github.com/nats-io/nats-server/v2").CombinedOutput()
	if err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	libraries := []struct {
		name    string
		connect func(*testing.B, string) costClient
	}{{"Vigil", vigilCostClient}, {"nats.go", natsCostClient}}
	compare := func(name string, measure func(b *testing.B, connect func() costClient)) {
		for _, library := range libraries {
			b.Run(name+"/"+library.name, func(b *testing.B) {
				for b.Loop() {
					url := startServerProcess(b, program)
					measure(b, func() costClient { return library.connect(b, url) })
				}
				b.ReportMetric(0, "ns/op") // that would include the server's start
			})
		}
	}
	compare("connect", measureConnects)
	compare("subscribe", measureSubscriptions)
	for _, kind := range []string{"Replay", "Durable", "Workers"} {
		compare(kind, func(b *testing.B, connect func() costClient) { measureIdleReaders(b, connect(), kind) })
	}
}

func measureConnects(b *testing.B, connect func() costClient) {
	const n = 300
	reportCPU(b, "connect", n, func() {
		for range n {
			connect().close()
		}
	})
}

func measureSubscriptions(b *testing.B, connect func() costClient) {
	const n = 10_000
	c := connect()
	defer c.close()
	reportCPU(b, "subscription", n, func() {
		for i := range n {
			testenv.Must(b, c.subscribe(fmt.Sprint("device.", i)))
		}
		testenv.Must(b, c.flush())
	})
}

func measureIdleReaders(b *testing.B, c costClient, kind string) {
	const n, seconds = 100, 16 // longer than nats.go's heartbeat
	defer c.close()
	reportCPU(b, "start", n, func() {
		for i := range n {
			testenv.Must(b, c.read(kind, fmt.Sprint("r", i)))
		}
		testenv.Must(b, c.flush())
	})
	reportCPU(b, "idle-second", n*seconds, func() {
		time.Sleep(seconds * time.Second) // the length of the measurement
	})
}

// reportCPU reports the CPU time for each of the n operations of work.
func reportCPU(b *testing.B, operation string, n int, work func()) {
	var before, after syscall.Rusage
	debug.FreeOSMemory() // otherwise the runtime would clean up after earlier measurements
	testenv.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	work()
	testenv.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	ns := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	b.ReportMetric(float64(ns)/1000/float64(n), "cpu-µs/"+operation)
}

// startServerProcess starts nats-server with the stream S. It has its own process, so that its CPU time is not counted.
func startServerProcess(b *testing.B, program string) (url string) {
	port := fmt.Sprint(testenv.Port(b))
	cmd := exec.CommandContext(b.Context(), program, "-a", "127.0.0.1", "-p", port, "-js", "-sd", b.TempDir())
	testenv.Must(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	url = "nats://127.0.0.1:" + port
	admin := streaming{pub: connectPublisher(b, url, publisher.Config{KeepTrying: true})}
	defer admin.pub.Close()
	admin.add(b, "S", map[string]any{"storage": "memory"}, "s.*")
	return url
}

func vigilCostClient(b *testing.B, url string) costClient {
	sub, err := subscriber.Connect(b.Context(), url, subscriber.Config{})
	testenv.Must(b, err)
	subscribe := func(subject string, opts ...subscriber.Option) error {
		_, err := sub.SubscribeFunc(subject, func(*subscriber.Msg) {}, opts...)
		return err
	}
	return costClient{
		subscribe: func(subject string) error { return subscribe(subject) },
		read: func(kind, name string) error {
			switch kind {
			case "Durable":
				return subscribe("s."+name, subscriber.Replay(subscriber.Durable(name)))
			case "Workers":
				return subscribe("s."+name, subscriber.Replay(subscriber.Workers(name)))
			}
			return subscribe("s."+name, subscriber.Replay())
		},
		flush: func() error { return sub.Flush(b.Context()) },
		close: func() { sub.Close() },
	}
}

func natsCostClient(b *testing.B, url string) costClient {
	js := connectNATS(b, url)
	create := func(kind, name string) (natsjs.Consumer, error) {
		if kind == "Replay" {
			return js.OrderedConsumer(b.Context(), "S", natsjs.OrderedConsumerConfig{FilterSubjects: []string{"s." + name}})
		}
		return js.CreateConsumer(b.Context(), "S", natsjs.ConsumerConfig{Durable: name, FilterSubject: "s." + name})
	}
	return costClient{
		subscribe: func(subject string) error {
			_, err := js.Conn().Subscribe(subject, func(*nats.Msg) {})
			return err
		},
		read: func(kind, name string) error {
			consumer, err := create(kind, name)
			if err == nil {
				consume(b, consumer, func(natsjs.Msg) {})
			}
			return err
		},
		flush: js.Conn().Flush,
		close: js.Conn().Close,
	}
}
