package publisher_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/publisher"
)

// plainBroker answers PINGs, and announces info.
func plainBroker(nc net.Conn, info wire.InfoLine) {
	info.ServerID, info.Version, info.Proto = "N", "2.15.2", 1
	obey(announcing{nc, wire.AppendInfo(nil, &info)}, func(op *wire.Op) bool {
		if op.Kind == wire.Ping {
			io.WriteString(nc, wire.PongLine)
		}
		return true
	})
}

// announcing writes info in place of the INFO of obey.
type announcing struct {
	net.Conn
	info []byte
}

func (c announcing) Write([]byte) (int, error) { return c.Conn.Write(c.info) }

// Two messages wait for a connection, and one is dropped. Only its PublishSync fails.
func TestOnlyTheDroppedMessageFails(t *testing.T) {
	for name, tc := range map[string]struct {
		dropped publisher.Msg
		next    wire.InfoLine
		maxAge  time.Duration
	}{
		"size":    {publisher.Msg{Subject: "a", Data: make([]byte, 2000)}, wire.InfoLine{Headers: true, MaxPayload: 1000}, 0},
		"headers": {publisher.Msg{Subject: "a", Header: publisher.Header{"K": {"v"}}}, wire.InfoLine{MaxPayload: 1 << 20}, 0},
		"age":     {publisher.Msg{Subject: "a"}, wire.InfoLine{Headers: true, MaxPayload: 1 << 20}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				l := testenv.MustGet[net.Listener](t)(n.Listen("broker:4222"))
				var conns, callers sync.WaitGroup
				var first atomic.Value
				serveAll(l, &conns, func(nc net.Conn) {
					if first.CompareAndSwap(nil, nc) {
						plainBroker(nc, wire.InfoLine{Headers: true, MaxPayload: 1 << 20})
					} else {
						plainBroker(nc, tc.next)
					}
				})
				var isDown atomic.Bool
				pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), "broker:4222", publisher.Config{
					AwayAge: tc.maxAge, RetryCap: 50 * time.Millisecond,
					Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
						if isDown.Load() {
							return nil, net.ErrClosed
						}
						return n.DialContext(ctx, network, address)
					},
				}))
				isDown.Store(true)
				first.Load().(net.Conn).Close()
				synctest.Wait()
				callers.Go(func() {
					if err := pub.PublishMsgSync(t.Context(), &tc.dropped); !errors.Is(err, publisher.ErrDropped) {
						t.Errorf("the dropped message: %v", err)
					}
				})
				time.Sleep(8 * time.Second)
				callers.Go(func() {
					if err := pub.PublishSync(t.Context(), "a", nil); err != nil {
						t.Errorf("the other message: %v", err)
					}
				})
				time.Sleep(5 * time.Second)
				isDown.Store(false)
				callers.Wait()
				pub.Close()
				l.Close()
				conns.Wait()
			})
		})
	}
}
