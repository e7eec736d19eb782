//go:build slow

package scenarios_test

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testkit/memnet"
	"vigil/subscriber"
)

// A broker is restarted shortly after its clients have connected. They wait no longer than clients that have been
// connected for a long time.
func TestFirstWaitAfterAShortConnection(t *testing.T) {
	t.Parallel()
	for _, life := range []time.Duration{0, 100 * time.Millisecond, 3 * time.Second, time.Minute} {
		t.Run(life.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				var all []*eventlog.Log
				for range 20 {
					_, events := connectSubscriber(t, b.URL(), subscriber.Config{Dial: b.Dial})
					all = append(all, events)
				}
				time.Sleep(life)
				b.Kill(t)
				for _, events := range all {
					if e := events.Next(t, connection.EventRetrying); e.Next.Sub(e.At) > 50*time.Millisecond {
						t.Errorf("waits for %v", e.Next.Sub(e.At))
					}
				}
			})
		})
	}
}

// A broker ends every connection right after the PONG, or a moment later. The client's attempts must become less
// frequent.
func TestBrokerEndsEveryConnection(t *testing.T) {
	t.Parallel()
	for _, life := range []time.Duration{0, time.Millisecond, time.Second} {
		t.Run(life.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { endEach(t, life) })
		})
	}
}

func endEach(t *testing.T, life time.Duration) {
	network := memnet.New()
	l, err := network.Listen("broker:4222")
	testenv.Must(t, err)
	var asked atomic.Int64
	var wg sync.WaitGroup
	defer func() { l.Close(); wg.Wait() }()
	// Ends with the listener.
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			asked.Add(1)
			wg.Go(func() { dismiss(c, life) })
		}
	})
	const clients, minutes = 5, 3
	for range clients {
		connectSubscriber(t, "nats://broker:4222", subscriber.Config{Dial: network.DialContext, NoWait: true})
	}
	time.Sleep(10 * time.Second)
	first := asked.Load()
	time.Sleep(minutes * time.Minute)
	later := asked.Load() - first
	t.Logf("each client made %.1f attempts in 10 s, then %.1f a minute", float64(first)/clients, float64(later)/clients/minutes)
	if first > 25*clients || later > 75*clients*minutes {
		t.Error("the attempts are too frequent")
	}
}

// dismiss logs a client in, and closes the connection after some time.
func dismiss(c net.Conn, life time.Duration) {
	defer c.Close()
	_, _ = io.WriteString(c, `INFO {"server_id":"x","version":"2.15.2","proto":1,"max_payload":1048576}`+"\r\n")
	if _, err := c.Read(make([]byte, 4096)); err == nil {
		_, _ = io.WriteString(c, "PONG\r\n")
		time.Sleep(life)
	}
}
