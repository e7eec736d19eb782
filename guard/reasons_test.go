package guard_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

// gatedDialer fails until it is opened.
type gatedDialer struct {
	nats.CustomDialer
	isOpen atomic.Bool
}

func (d *gatedDialer) Dial(network, address string) (net.Conn, error) {
	if !d.isOpen.Load() {
		return nil, errors.New("the gate is closed")
	}
	return d.CustomDialer.Dial(network, address)
}

func TestRetryingHasTheLatestReason(t *testing.T) {
	t.Parallel()
	url := startServer(t, server.Options{Authorization: "true", AuthTimeout: patience.Seconds()}).ClientURL()
	dialer := &gatedDialer{CustomDialer: new(net.Dialer)}
	var isTokenRight atomic.Bool
	nc, r := connectWith(t, url, guard.Config{Heartbeat: never},
		nats.SetCustomDialer(dialer),
		nats.RetryOnFailedConnect(true),
		nats.ReconnectWait(10*time.Millisecond),
		nats.ReconnectJitter(0, 0),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
		nats.TokenHandler(func() string { return fmt.Sprint(isTokenRight.Load()) }))
	awaitReason := func(text string) {
		r.NextThat(t, text, func(e connection.Event) bool {
			return e.Kind == connection.EventRetrying && strings.Contains(strings.ToLower(fmt.Sprint(e.Err)), text)
		})
	}
	changeReasons := func() {
		awaitReason("the gate is closed")
		dialer.isOpen.Store(true)
		awaitReason("authorization violation")
		dialer.isOpen.Store(false)
		awaitReason("the gate is closed")
	}
	changeReasons() // before the first connection

	isTokenRight.Store(true)
	dialer.isOpen.Store(true)
	r.Next(t, connection.EventConnected)
	isTokenRight.Store(false)
	dialer.isOpen.Store(false)
	testenv.Must(t, nc.ForceReconnect())
	changeReasons()
}

func TestProtectionIsReportedAfterConnected(t *testing.T) {
	for reason, option := range map[string]nats.Option{connection.ErrNoCluster.Error(): nil, "NoEcho": nats.NoEcho()} {
		runInVirtualTime(t, reason, func(t *testing.T) {
			network := new(memoryNetwork)
			url := network.start(t, natstest.Config{}).URL()
			dialer := &gatedDialer{CustomDialer: network}
			nc, r := connect(t, url, nats.SetCustomDialer(dialer), nats.RetryOnFailedConnect(true), option)
			testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "orders", func(*nats.Msg) {}))
			time.Sleep(5 * time.Second) // longer than a search for a second server may take
			dialer.isOpen.Store(true)
			r.Next(t, connection.EventConnected)
			e := r.Next(t, connection.EventUnprotected)
			if r.count(connection.EventUnprotected) != 1 || !strings.Contains(e.Err.Error(), reason) {
				t.Errorf("want one event with %q", reason)
			}
		})
	}
}
