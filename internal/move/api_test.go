package move

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/overdue"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestCallWaitsForSlowServers(t *testing.T) {
	for _, c := range []struct {
		name     string
		size     int           // of the answer
		delay    time.Duration // of each answer
		ignored  int64         // the first requests get no answer
		requests int64
		timesOut bool
	}{
		{name: "the answer takes 25 s on the link", size: 250_000, requests: 1},
		{name: "each answer is late", delay: 7 * time.Second, requests: 2},
		{name: "a request is dropped", ignored: 1, requests: 2},
		{name: "no answer", ignored: 100, requests: 4, timesOut: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				server, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial})
				testenv.Must(t, err)
				defer server.Close()
				var requests atomic.Int64
				_, err = server.SubscribeFunc("INFO", func(m *subscriber.Msg) {
					if requests.Add(1) > c.ignored {
						time.AfterFunc(c.delay, func() { _ = m.Respond(t.Context(), []byte("{}"+strings.Repeat(" ", c.size))) })
					}
				})
				testenv.Must(t, err)
				testenv.Must(t, server.Flush(t.Context()))
				conn, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Name: "move", Dial: b.Dial})
				testenv.Must(t, err)
				defer conn.Close()
				b.Client("move").SlowReader(t, 10_000)

				start := time.Now()
				err = api{conn: conn, timeout: 20 * time.Second}.call(t.Context(), "INFO", nil, nil)
				if !c.timesOut {
					testenv.Must(t, err)
				} else if took := time.Since(start); !errors.Is(err, context.DeadlineExceeded) || took.Round(time.Second) != 20*time.Second {
					t.Errorf("got %v after %v, want a timeout after 20 s", err, took)
				}
				if n := requests.Load(); n != c.requests {
					t.Errorf("%d requests, want %d", n, c.requests)
				}
			})
		})
	}
}

// refusesAndReconnects refuses the first request, and has no connection for the next second.
type refusesAndReconnects struct {
	overdue.Conn
	backAt time.Time
}

func (c *refusesAndReconnects) Status() connection.Status {
	return connection.Status{State: connection.StateReconnecting}
}

func (c *refusesAndReconnects) Request(context.Context, string, []byte) (*publisher.Msg, error) {
	if c.backAt.IsZero() {
		c.backAt = time.Now().Add(time.Second)
		return &publisher.Msg{Data: []byte(`{"error":{"code":503,"err_code":10008}}`)}, nil
	}
	time.Sleep(time.Until(c.backAt))
	return &publisher.Msg{Data: []byte(`{}`)}, nil
}

func TestCallKeepsARequestOpenDuringAReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := new(refusesAndReconnects)
		testenv.Must(t, api{conn: conn, timeout: time.Minute}.call(t.Context(), "INFO", nil, nil))
		if late := time.Since(conn.backAt); late > 0 {
			t.Errorf("the answer came %v after the reconnect", late)
		}
	})
}
