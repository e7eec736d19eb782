//go:build slow

package twoservers_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// BenchmarkPublishCPU measures the price of the take-back, for messages of 128 bytes. The clients take turns often, so that
// a noisy machine slows all alike.
func BenchmarkPublishCPU(b *testing.B) {
	url, data := startServerProcesses(b, "")[0].URL(), payload(0, 128)
	withNATS := func(options ...nats.Option) func(int) {
		nc, err := nats.Connect(url, options...)
		testenv.Must(b, err)
		b.Cleanup(nc.Close)
		return func(messages int) {
			for range messages {
				_ = nc.Publish("orders.new", data) // Flush reports a lost connection
			}
			testenv.Must(b, nc.Flush())
		}
	}
	withVigil := func(cfg publisher.Config) func(int) {
		ctx := b.Context()
		pub, err := publisher.Connect(ctx, url, cfg)
		testenv.Must(b, err)
		b.Cleanup(func() { pub.Close() })
		return func(messages int) {
			for range messages {
				_ = pub.Publish(ctx, "orders.new", data)
			}
			testenv.Must(b, pub.Flush(ctx))
		}
	}
	clients := []func(int){withNATS(), withNATS(guard.Option(guard.Config{})), withVigil(publisher.Config{Dial: dialWrapped}), withVigil(publisher.Config{})}
	for _, l := range []struct {
		name             string
		bursts, messages int
	}{{"single", 300, 1}, {"bursts", 100, 500}, {"flat-out", 1, 300_000}} {
		b.Run(l.name, func(b *testing.B) {
			var cpu [4]time.Duration
			for b.Loop() {
				for i, publish := range clients {
					before := ownCPU()
					for range l.bursts {
						publish(l.messages)
					}
					cpu[i] += ownCPU() - before
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(cpu[0])/float64(b.N*l.bursts*l.messages), "nats.go-ns/msg")
			b.ReportMetric(float64(cpu[1])/float64(cpu[0]), "guard/nats.go")
			b.ReportMetric(float64(cpu[3])/float64(cpu[0]), "publisher/nats.go")
			b.ReportMetric(float64(cpu[3])/float64(cpu[2]), "publisher/without")
		})
	}
}

// dialWrapped returns a connection from which no message is taken back.
func dialWrapped(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return struct{ *net.TCPConn }{nc.(*net.TCPConn)}, nil
}
