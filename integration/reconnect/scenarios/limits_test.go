//go:build slow

package scenarios_test

import (
	"io"
	"math"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// Very large limits, which mean "any number", work.
func TestLargeLimits(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		url := start(t, local).url
		s, events := connectSubscriber(t, url, subscriber.Config{MaxPending: math.MaxInt, MaxPendingBytes: math.MaxInt})
		p, _ := connectPublisher(t, url, publisher.Config{OutBuffer: math.MaxInt, AwayBuffer: math.MaxInt, KeepUnconfirmed: math.MaxInt})
		for name, o := range map[string]subscriber.Option{
			"MaxMessages(2e9)":        subscriber.MaxMessages(2e9),
			"MaxMessages(MaxInt32+1)": subscriber.MaxMessages(math.MaxInt32 + 1),
			"MaxMessages(MaxInt64)":   subscriber.MaxMessages(math.MaxInt64),
			"MaxPending(MaxInt)":      subscriber.MaxPending(math.MaxInt, math.MaxInt),
			"DropRepeats(1<<24, max)": subscriber.DropRepeats(1<<24, math.MaxInt64),
			"Block(max)":              subscriber.Block(math.MaxInt64),
		} {
			sub, err := s.Subscribe("n", o, subscriber.Queue(strings.ReplaceAll(name, " ", ""))) // so that the server gets the maximum
			testenv.Must(t, err)
			testenv.Must(t, s.Flush(withTimeout(t)))
			for range 3 {
				testenv.Must(t, p.PublishMsgSync(withTimeout(t), &publisher.Msg{Subject: "n", Header: publisher.Header{"Nats-Msg-Id": {time.Now().String()}}}))
			}
			n := 0
			for _, err := range sub.Messages(withTimeout(t)) {
				if err != nil {
					t.Fatalf("%s: %v after %d messages\n%s", name, err, n, events)
				}
				if n++; n == 3 {
					break
				}
			}
			if n != 3 {
				t.Errorf("%s: ended after %d messages", name, n)
			}
			testenv.Must(t, sub.Unsubscribe())
		}
	})
}

// RetryCap limits every wait, whatever the reason.
func TestRetryCapLimitsEveryWait(t *testing.T) {
	t.Parallel()
	const info = `INFO {"server_id":"x","version":"2.15.2","proto":1,"max_payload":1048576}` + "\r\n"
	servers := map[string]func(net.Conn){
		"ends each login": func(c net.Conn) {
			_, _ = io.WriteString(c, info+"-ERR 'maximum connections exceeded'\r\n")
		},
		"ends each login late": func(c net.Conn) {
			_, _ = io.WriteString(c, info)
			time.Sleep(300 * time.Millisecond)
		},
	}
	for _, longest := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond} {
		check := func(t *testing.T, addr string, cfg subscriber.Config) {
			cfg.NoWait = true
			cfg.RetryCap = longest
			cfg.AttemptTimeout = 350 * time.Millisecond
			_, events := connectSubscriber(t, "nats://"+addr, cfg)
			for range 6 {
				if e := events.Next(t, connection.EventRetrying); e.Next.Sub(e.At) > longest {
					t.Errorf("waits for %v:\n%s", e.Next.Sub(e.At), events)
				}
			}
		}
		for fault, serve := range servers {
			t.Run(fault+", "+longest.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					addr, network := answerInMemory(t, serve)
					check(t, addr, subscriber.Config{Dial: network.DialContext})
				})
			})
		}
		for fault, make := range faultyHosts {
			t.Run(fault+", "+longest.String(), func(t *testing.T) {
				t.Parallel()
				where := netip.AddrPortFrom(address(t), freePort(t))
				make(t, where)
				check(t, where.String(), subscriber.Config{})
			})
		}
	}
}
