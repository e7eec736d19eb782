package guard_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func repeatRequest(t *testing.T, nc *nats.Conn) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := guard.Repeat(ctx, nc, 100*time.Millisecond, func(ctx context.Context) (*nats.Msg, error) {
		return nc.RequestWithContext(ctx, "price", nil)
	})
	return err
}

func servePrices(t *testing.T, nc *nats.Conn) {
	testenv.MustGet[*nats.Subscription](t)(nc.QueueSubscribe("price", "workers", func(m *nats.Msg) { _ = m.Respond(nil) }))
	testenv.Must(t, nc.FlushTimeout(patience))
}

func TestRepeatThroughFaults(t *testing.T) {
	t.Parallel()
	cfg := guard.Config{Heartbeat: quick, PausedWait: -1}
	t.Run("TLS", func(t *testing.T) {
		t.Parallel()
		b, roots := startCluster(t, 2, natstest.Config{TLS: true}), x509.NewCertPool()
		roots.AddCert(b[0].CA())
		roots.AddCert(b[1].CA())
		nc, _ := connectWith(t, b[0].URL()+","+b[1].URL(), cfg, nats.DontRandomize(), nats.Secure(&tls.Config{RootCAs: roots}))
		worker, _ := connectWith(t, b[1].URL(), guard.Config{Heartbeat: never}, nats.Secure(&tls.Config{RootCAs: roots}))
		servePrices(t, worker)
		b[0].Crash(t)
		testenv.Must(t, repeatRequest(t, nc))
	})
	t.Run("proxy", func(t *testing.T) {
		t.Parallel()
		b := startCluster(t, 2)
		proxy := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return strings.TrimPrefix(b[0].URL(), "nats://"), nil }))
		defer proxy.Close()
		nc, _ := connectWith(t, proxy.Addr()+","+b[1].URL(), cfg, nats.DontRandomize())
		worker, _ := connectWith(t, b[1].URL(), guard.Config{Heartbeat: never})
		servePrices(t, worker)
		testenv.Must(t, proxy.Vanish())
		testenv.Must(t, repeatRequest(t, nc))
	})
	t.Run("another server keeps its share of a queue group", func(t *testing.T) {
		t.Parallel()
		b := startCluster(t, 3)
		nc, r := connectWith(t, b[0].URL(), guard.Config{Heartbeat: never})
		silent, _ := connectWith(t, b[1].URL(), guard.Config{Heartbeat: never})
		worker, _ := connectWith(t, b[2].URL(), guard.Config{Heartbeat: never})
		servePrices(t, silent)
		testenv.Must(t, repeatRequest(t, nc))
		b[1].Freeze(t)
		defer b[1].Thaw(t)
		servePrices(t, worker)
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if err := repeatRequest(t, nc); err != nil || r.count(connection.EventLost) > 0 {
					t.Errorf("%v:\n%v", err, r)
				}
			})
		}
		wg.Wait()
	})
}

// Flush returns ErrConnectionClosed at a reconnect. Long after one, that error is from another connection, and final.
func TestRepeatAfterConnectionClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natstest.Start(t)
		nc, r := connectInMemory(t, b, guard.Config{})
		failOnce := func() error {
			var attempts atomic.Int64
			_, err := guard.Repeat(t.Context(), nc, time.Second, func(context.Context) (int, error) {
				if attempts.Add(1) == 1 {
					return 0, nats.ErrConnectionClosed
				}
				return 0, nil
			})
			return err
		}
		time.Sleep(time.Minute)
		if err := failOnce(); !errors.Is(err, nats.ErrConnectionClosed) {
			t.Errorf("without a reconnect: %v", err)
		}
		b.Reset(t)
		r.await(connection.EventResumed, 1)
		if err := failOnce(); err != nil {
			t.Errorf("after a reconnect: %v", err)
		}
	})
}

func TestRepeatErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, r := connectInMemory(t, natstest.Start(t), guard.Config{})
		for first, repeats := range map[error]int64{
			nats.ErrTimeout: 1, nats.ErrDisconnected: 1, nats.ErrNoStreamResponse: 1, jetstream.ErrNoStreamResponse: 1,
			nats.ErrConnectionReconnecting: 1, nats.ErrFetchDisconnected: 1, nats.ErrHeadersNotSupported: 0,
			&nats.APIError{Code: 503, ErrorCode: 10008}: 1, &jetstream.APIError{Code: 503, ErrorCode: 10008}: 1,
			&nats.APIError{Code: 409, ErrorCode: 10158}: 1, &jetstream.APIError{Code: 409, ErrorCode: 10158}: 1,
			&jetstream.APIError{Code: 503, ErrorCode: 10077, Description: "maximum messages exceeded"}: 0,
			jetstream.ErrKeyNotFound: 0, jetstream.ErrKeyExists: 0, nats.ErrStreamNotFound: 0, nats.ErrMaxPayload: 0,
		} {
			var attempts atomic.Int64
			before := guard.Client(nc).Report().Stats.Repeats
			_, err := guard.Repeat(t.Context(), nc, time.Second, func(context.Context) (int, error) {
				if attempts.Add(1) == 1 {
					return 0, fmt.Errorf("wrapped: %w", first)
				}
				return 0, nil
			})
			if n := guard.Client(nc).Report().Stats.Repeats - before; n != repeats || errors.Is(err, first) != (n == 0) {
				t.Errorf("%v: %d repeats, and then %v", first, n, err)
			}
		}
		if err := repeatRequest(t, nc); !errors.Is(err, nats.ErrNoResponders) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a service: %v", err)
		}
		time.AfterFunc(time.Second, func() { _ = nc.Drain() })
		if err := repeatRequest(t, nc); !errors.Is(err, nats.ErrConnectionDraining) {
			t.Errorf("with Drain: %v", err)
		}
		r.await(connection.EventClosed, 1) // the call can end before the drain does
		if err := repeatRequest(t, nc); !errors.Is(err, nats.ErrConnectionClosed) {
			t.Errorf("closed: %v", err)
		}
		if err := repeatRequest(t, new(nats.Conn)); !strings.Contains(fmt.Sprint(err), "guard.Option") {
			t.Errorf("without a guard: %v", err)
		}
	})
}
