package subscriber_test

import (
	"bufio"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// lateRefusals delays each refusal until the next PONG, so that the answers of JetStream overtake it.
type lateRefusals struct {
	net.Conn
	lines       *bufio.Reader
	count       *atomic.Int64
	held, ready string
}

func (c *lateRefusals) Read(b []byte) (int, error) {
	for c.ready == "" {
		line, err := c.lines.ReadString('\n')
		switch {
		case line == "":
			return 0, err
		case strings.HasPrefix(line, "-ERR 'Permissions Violation"):
			c.count.Add(1)
			c.held += line
		case line == "PONG\r\n":
			c.ready, c.held = c.held+line, ""
		default:
			c.ready = line
		}
	}
	n := copy(b, c.ready)
	c.ready = c.ready[n:]
	return n, nil
}

func TestPurgeCheckAwaitsALateRefusal(t *testing.T) {
	permissions := &broker.Permissions{Publish: broker.Subjects{Deny: []string{"$JS.ACK.S.d.*.*.*.0.0"}}}
	cfg := broker.Config{NoAuthUser: "u", Users: []broker.User{{Name: "u", Permissions: permissions}}}
	onSlowPath(t, cfg, func(t *testing.T, p *slowPath) {
		p.addConsumer(t, map[string]any{"filter_subject": "a", "ack_wait": 5 * time.Second, "max_ack_pending": 2})
		p.fillPairs(t, 3, 1)
		p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": 3})
		held := take(t, p.takeWithoutAck(t, 2), 2)
		var refusals atomic.Int64
		r := newCutReader(t, p.url, func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := p.dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &lateRefusals{Conn: c, lines: bufio.NewReader(c), count: &refusals}, nil
		})
		testenv.MustGet[*subscriber.Subscription](t)(r.SubscribeFunc("a", func(*subscriber.Msg) {}, asDurable))
		for range 6 {
			time.Sleep(time.Second)
			for _, m := range held {
				testenv.Must(t, p.pub.PublishMsg(t.Context(), &publisher.Msg{Subject: m.Reply, Data: []byte("+WPI")}))
			}
		}
		err := r.Flush(t.Context())
		if n := refusals.Load(); n != 1 || err != nil || len(r.events.All(subscriber.EventReplayFailed)) > 0 {
			t.Errorf("%d refusals, want only that of the empty ack; Flush: %v\n%v", n, err, &r.events)
		}
	})
}
