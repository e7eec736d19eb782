package guard_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	streams "vigil/broker/jetstream"
	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testenv"
)

// inMemory is a program's own dialer for tests in virtual time.
type inMemory struct{ broker *brokertest.Broker }

func (d inMemory) Dial(network, address string) (net.Conn, error) {
	return d.broker.Dial(context.Background(), network, address)
}

// connectInMemory is like connectWith, for tests in virtual time.
func connectInMemory(t *testing.T, b *brokertest.Broker, cfg guard.Config) (*nats.Conn, *record) {
	t.Helper()
	nc, r := connectWith(t, "nats://127.0.0.1:4222", cfg, nats.SetCustomDialer(inMemory{b}))
	r.await(connection.EventConnected, 1)
	return nc, r
}

// A consumer's heartbeats wait for large messages. That is no reason to close the connection.
func TestConsumerOnSlowLink(t *testing.T) {
	testenv.NeedAll(t)
	for name, tc := range map[string]struct {
		beat heartbeat.Method
		size int
	}{
		"several misses in each message": {nil, 500_000},
		"one miss in each message":       {nil, 210_000},
		"rare PINGs":                     {never, 500_000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{Participants: []broker.Participant{streams.New(streams.Config{Dir: t.TempDir()})}}})
				nc, r := connectInMemory(t, b, guard.Config{Heartbeat: tc.beat})
				js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
				stream := testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}))
				const messages = 10
				for range messages {
					testenv.MustGet[*jetstream.PubAck](t)(js.Publish(t.Context(), "S", make([]byte, tc.size)))
				}
				consumer := testenv.MustGet[jetstream.Consumer](t)(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy}))
				b.Bandwidth(t, 100_000)

				var received, misses atomic.Int64
				running := testenv.MustGet[jetstream.ConsumeContext](t)(consumer.Consume(func(jetstream.Msg) { received.Add(1) },
					jetstream.PullHeartbeat(time.Second), jetstream.PullMaxMessages(1),
					guard.ConsumeErrHandler(nc, func(jetstream.ConsumeContext, error) { misses.Add(1) })))
				defer running.Stop()
				time.Sleep(60 * time.Second)
				if received.Load() != messages || misses.Load() < 2 || r.count(connection.EventLost) > 0 {
					t.Errorf("%d messages, %d missed heartbeats:\n%v", received.Load(), misses.Load(), r)
				}
			})
		})
	}
}

// Messages of other subscriptions do not hide a consumer that is stuck, even on a link with a long delay.
func TestDeafConsumerOnBusyLink(t *testing.T) {
	for _, latency := range []time.Duration{0, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			b := natstest.Start(t)
			b.Latency(t, latency)
			nc, _ := connectInMemory(t, b, guard.Config{})
			testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("orders", func(*nats.Msg) {}))
			report := guard.SpacedConsumerErrors(nc, testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("stuck", func(*nats.Msg) {})))
			for _, want := range []bool{false, true} {
				for range 20 {
					time.Sleep(100 * time.Millisecond)
					testenv.Must(t, nc.Publish("orders", make([]byte, 5000)))
				}
				if want {
					// nats.go holds its lock while it waits for INFO, and virtual time stops while a goroutine waits for that lock.
					b.Latency(t, 0)
				}
				if renewed := report(jetstream.ErrNoHeartbeat); renewed != want {
					t.Errorf("latency %v: renewed is %v", latency, renewed)
				}
			}
			time.Sleep(10 * time.Second) // the reconnect ends before Close needs that lock
		})
	}
}

// farDialer needs a round trip to connect, as TCP does.
type farDialer struct {
	inMemory
	roundTrip time.Duration
}

func (d farDialer) Dial(network, address string) (net.Conn, error) {
	time.Sleep(d.roundTrip) // the latency of the link
	return d.inMemory.Dial(network, address)
}

// The first attempt of a search reaches a server that is far away.
func TestSearchOnLongLink(t *testing.T) {
	// It needs real time. nats.go holds its lock while it reconnects, and virtual time stops while a PING waits for that lock.
	testenv.NeedLong(t)
	const latency = 300 * time.Millisecond
	b := startBroker(t)
	b.Latency(t, latency)
	nc, r := connectWith(t, "nats://127.0.0.1:4222", guard.Config{}, nats.SetCustomDialer(farDialer{inMemory{b}, 2 * latency}))
	r.await(connection.EventConnected, 1)
	b.Conn(testenv.MustGet[uint64](t)(nc.GetClientID())).Freeze(t)
	r.awaitGap()
	for _, e := range r.All(connection.EventRetrying) {
		if loss, ok := errors.AsType[*connection.Loss](e.Err); ok && loss.Cause == connection.CauseTimeout {
			t.Fatalf("an attempt has timed out:\n%v", r)
		}
	}
}

// lateDialer delays the first data of each connection, as a busy server does.
type lateDialer struct {
	inMemory
	delay *atomic.Int64
}

func (d lateDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := d.inMemory.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return lateConn{nc, time.Now().Add(time.Duration(d.delay.Load()))}, nil
}

type lateConn struct {
	net.Conn
	readable time.Time
}

func (c lateConn) Read(b []byte) (int, error) {
	time.Sleep(time.Until(c.readable))
	return c.Conn.Read(b)
}

// Each INFO takes longer than a search waits before its next attempt. The late answer to the first attempt counts.
func TestSearchTakesALateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 3 * time.Second
		b := natstest.Start(t)
		dialer := lateDialer{inMemory{b}, new(atomic.Int64)}
		nc, r := connectWith(t, "nats://127.0.0.1:4222", guard.Config{}, nats.SetCustomDialer(dialer), nats.Timeout(delay/2))
		r.await(connection.EventConnected, 1)
		dialer.delay.Store(int64(delay))
		b.Conn(testenv.MustGet[uint64](t)(nc.GetClientID())).Freeze(t)
		r.awaitGap()      // a dial of nats.go itself would time out
		time.Sleep(delay) // the other attempts end
	})
}
