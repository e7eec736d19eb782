package broker

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
	"vigil/internal/testenv"
)

// connz requests /connz.
func connz(t *testing.T, b *Broker, query string) *monitor.Connz {
	t.Helper()
	q, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := b.monitor.Connz(q)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// The last 10,000 closed connections are remembered, and all are counted.
func TestClosedRing(t *testing.T) {
	var g closedClients
	const all = maxClosed + 77
	for i := range all {
		reason := closing.ClientClosed
		switch i % 10 {
		case 0:
			reason = closing.SlowPending
		case 1:
			reason = closing.SlowDeadline
		case 2:
			reason = closing.StaleConnection
		}
		g.add(&monitor.Conn{CID: uint64(i), Reason: string(reason)}, delivery.Traffic{InMsgs: 1, OutBytes: 2})
	}
	if len(g.ring) != maxClosed || g.total.InMsgs != all || g.total.OutBytes != 2*all || g.slow != 2016 || g.stale != 1008 {
		t.Errorf("%d remembered, total %+v, slow %d, stale %d", len(g.ring), g.total, g.slow, g.stale)
	}
	seen := make(map[uint64]bool)
	for _, info := range g.ring {
		seen[info.CID] = info.CID >= all-maxClosed
	}
	for cid, ok := range seen {
		if !ok {
			t.Errorf("%d is remembered", cid)
		}
	}
	if len(seen) != maxClosed {
		t.Errorf("%d distinct", len(seen))
	}
}

// The record of a closed connection is limited in size, whatever the client has sent. The
// counters match the close reasons.
func TestClosedReasons(t *testing.T) {
	t.Parallel()
	b := startTest(t, Config{MonitorPort: RandomPort, MaxPending: 1 << 20, HandshakeTimeout: -1})
	talker, stuck := rawConn(t, b), rawConn(t, b)
	long := strings.Repeat("n", 3000)
	rawFlush(t, talker, fmt.Sprintf("CONNECT {\"verbose\":false,\"name\":%q}\r\n", long))
	var subs strings.Builder
	for i := range 2 * maxClosedSubs {
		fmt.Fprintf(&subs, "SUB s.%d %d\r\n", i, i)
	}
	rawFlush(t, talker, subs.String())
	talker.Close()
	last := rawConn(t, b)
	rawFlush(t, stuck, "SUB big 1\r\n")
	pub := last
	for range 64 {
		if _, err := io.WriteString(pub, "PUB big 100000\r\n"+strings.Repeat("x", 100000)+"\r\n"); err != nil {
			break
		}
	}
	testenv.Eventually(t, "a slow consumer", func() bool { return b.monitor.Varz().SlowConsumers > 0 }) // before it reads anything
	// The short PING interval is only for clients that connect from now on.
	cfg := b.settings.Load().cfg
	cfg.PingInterval, cfg.PingMax = 300*time.Millisecond, 1
	if err := b.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	mute, err := net.Dial("tcp", b.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	awaitEnd(t, mute)
	testenv.Eventually(t, "a stale connection", func() bool { return b.monitor.Varz().StaleConnections > 0 })
	for _, info := range connz(t, b, "sort=reason&state=closed&limit=100&subs=1").Conns {
		if info.Name == "" {
			continue
		}
		if info.Reason != string(closing.ClientClosed) || len(info.Name) != maxInfoText || info.NumSubs != 2*maxClosedSubs || len(info.Subs) != maxClosedSubs {
			t.Errorf("talker: %s, name of %d bytes, %d subscriptions, %d listed", info.Reason, len(info.Name), info.NumSubs, len(info.Subs))
		}
	}
}

// Monitoring works while clients connect, subscribe, publish and disconnect.
func TestMonitorUnderChurn(t *testing.T) {
	testenv.NeedAll(t)
	b := startTest(t, Config{MonitorPort: RandomPort})
	const clients = 200
	done := make(chan struct{})
	go func() { // ends after its clients; the test waits for it
		defer close(done)
		for range clients {
			conn, err := net.Dial("tcp", b.Addr().String())
			if err != nil {
				t.Error(err)
				return
			}
			_, _ = io.WriteString(conn, "CONNECT {\"verbose\":false,\"name\":\"x\"}\r\nSUB a 1\r\nSUB b 2\r\nPUB a 2\r\nhi\r\nPING\r\n")
			for text, buf := "", make([]byte, 4096); !strings.Contains(text, "PONG\r\n"); {
				n, err := conn.Read(buf)
				if err != nil {
					t.Error(err)
					return
				}
				text += string(buf[:n])
			}
			conn.Close()
		}
	}()
	for ended := false; !ended; {
		select {
		case <-done:
			ended = true
		default:
		}
		v := b.monitor.Varz()
		c := connz(t, b, "sort=subs&state=all&limit=10&subs=detail")
		s, err := b.monitor.Subsz(url.Values{"subs": {"1"}, "limit": {"10"}})
		if err != nil {
			t.Fatal(err)
		}
		if v.InMsgs > clients || c.Total > clients || len(s.Subs) > s.Total {
			t.Fatalf("%d messages, %d connections, %d of %d subscriptions", v.InMsgs, c.Total, len(s.Subs), s.Total)
		}
	}
	until := time.Now().Add(testPatience)
	for b.monitor.Varz().Connections > 0 && time.Now().Before(until) {
		runtime.Gosched()
	}
	if v := b.monitor.Varz(); v.InMsgs != clients || v.OutMsgs < clients || v.InBytes != 2*clients || v.TotalConnections != clients || v.Subscriptions != 0 {
		t.Errorf("at the end %+v", v)
	}
}

// The record of a closed client and the responses of monitoring are limited in size, even
// with very long subjects.
func TestMonitorTextBounds(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := startTest(t, Config{MonitorPort: RandomPort})
	conn := rawConn(t, b)
	const subs = 2000
	long := strings.Repeat(">", 3500) // each takes six bytes in JSON
	var text strings.Builder
	for i := range subs {
		fmt.Fprintf(&text, "SUB x%s %d\r\n", long, i)
	}
	rawFlush(t, conn, "CONNECT {\"verbose\":false}\r\n"+text.String())
	// The test makes the JSON as the HTTP server does, because that server limits the time for an answer.
	answer, err := b.monitor.Subsz(url.Values{"subs": {"1"}, "limit": {"100000"}})
	if err != nil {
		t.Fatal(err)
	}
	if body, err := json.MarshalIndent(answer, "", "  "); err != nil || len(body) > 40<<20 || len(body) < 16<<20 {
		t.Errorf("%d bytes, error %v", len(body), err)
	}
	plain := len(connz(t, b, "limit=1&subs=1").Conns[0].Subs)
	if detailed := len(connz(t, b, "limit=1&subs=detail").Conns[0].SubsDetail); plain != detailed || plain < 1000 || plain > 1999 {
		t.Errorf("/connz lists %d subscriptions, %d in detail", plain, detailed)
	}
	conn.Close()
	for until := time.Now().Add(testPatience); b.NumClients() > 0 && time.Now().Before(until); {
		runtime.Gosched()
	}
	last := connz(t, b, "state=closed&limit=1&subs=1").Conns[0]
	if last.NumSubs != subs || len(last.Subs) != 0 {
		t.Errorf("%d subscriptions, %d listed", last.NumSubs, len(last.Subs))
	}
}
