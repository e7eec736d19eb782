//go:build slow

package conformance

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// The same clients connect to Vigil and to nats-server. The monitoring of both must agree, except
// for times, addresses and IDs.
func TestMonitorAgreesWithStockServer(t *testing.T) {
	b, ours := startMonitored(t, broker.Config{MaxPayload: 1000, MaxSubscriptions: 50})
	srv := natsserver.Start(t, stock.Options{
		HTTPHost: "127.0.0.1", HTTPPort: stock.RANDOM_PORT, NoSystemAccount: true, MaxPayload: 1000, MaxSubs: 50,
	})
	theirs := monitorClient{t, fmt.Sprintf("http://%v", srv.MonitorAddr())}

	got := runAndReadMonitor(t, b.ClientURL(), b.Addr().String(), ours)
	want := runAndReadMonitor(t, srv.ClientURL(), srv.Addr().String(), theirs)
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if !reflect.DeepEqual(got[key], want[key]) {
			t.Errorf("%s:\nVigil       %+v\nnats-server %+v", key, got[key], want[key])
		}
	}
	if len(got) != len(want) {
		t.Errorf("Vigil has %d values, nats-server %d", len(got), len(want))
	}
}

// runAndReadMonitor runs the clients and returns the answers of monitoring.
func runAndReadMonitor(t *testing.T, url, addr string, m monitorClient) map[string]any {
	t.Helper()
	seen := make(map[string]any)
	connect := func(name string, options ...nats.Option) *nats.Conn {
		nc, err := natsclient.Connect(url, append(options, nats.Name(name))...)
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	runClients(t, connect)
	violateProtocol(t, addr)
	testenv.Eventually(t, "offenders gone", func() bool {
		// nats-server counts a client as closed before it removes the client and its subscriptions.
		v := m.varz()
		return m.connz("state=closed").Total == len(violations)+1 && v.Connections == 3 && v.Subscriptions == 6
	})
	seenVarz(seen, m)
	seenConnz(seen, m)
	for _, query := range []string{"", "subs=1", "subs=1&test=a.b", "subs=1&test=nobody", "subs=1&limit=2&offset=1", "subs=1&acc=NONE"} {
		s := m.subsz(query)
		seen["subsz "+query] = fmt.Sprint(s.NumSubs, s.NumInserts, s.NumRemoves, s.Total, s.Offset, s.Limit, len(s.Subs))
		if s.Limit == 2 {
			continue // the servers may choose different ones
		}
		var list []string
		for _, d := range s.Subs {
			list = append(list, fmt.Sprint(d.Account, withoutInbox(d.Subject), d.Queue, d.Sid, d.Msgs, d.Max))
		}
		slices.Sort(list)
		seen["subsz list "+query] = list
	}
	for _, path := range []string{
		"/connz?limit=x", "/connz?state=x", "/connz?sort=x", "/connz?sort=stop", "/connz?subs=x", "/connz?cid=-1",
		"/subsz?test=*", "/subsz?offset=1.5", "/healthz", "/healthz?js-enabled-only=1", "/healthz?js-server-only=x", "/nothing",
	} {
		answer, body := m.get(path)
		testenv.Eventually(t, "an answer to "+path, func() bool { // nats-server's health check fails if it needs more than 1 ms
			if answer.StatusCode == http.StatusInternalServerError {
				answer, body = m.get(path)
			}
			return answer.StatusCode != http.StatusInternalServerError
		})
		seen[path] = fmt.Sprint(answer.StatusCode, answer.Header.Get("Content-Type"), strings.Join(strings.Fields(string(body)), " "))
		if path == "/healthz" || strings.Contains(path, "enabled") {
			seen[path] = fmt.Sprint(answer.StatusCode, answer.Header.Get("Content-Type"))
		}
	}
	return seen
}

// runClients runs clients that follow the protocol.
func runClients(t *testing.T, connect func(string, ...nats.Option) *nats.Conn) {
	t.Helper()
	pub, sub, quiet := connect("pub", nats.Token("secret")), connect("sub"), connect("quiet", nats.NoEcho(), nats.UserInfo("bob", "secret"))
	subscribe := func(nc *nats.Conn, subject, queue string) *nats.Subscription {
		s, err := nc.QueueSubscribeSync(subject, queue)
		testenv.Must(t, err)
		return s
	}
	all := subscribe(sub, "a.*", "")
	subscribe(sub, "a.>", "")
	subscribe(sub, "w", "group")
	few := subscribe(sub, "a.b", "")
	testenv.Must(t, few.AutoUnsubscribe(3))
	late := subscribe(sub, "a.c", "")
	testenv.Must(t, late.AutoUnsubscribe(100))
	testenv.Must(t, subscribe(sub, "gone", "").Unsubscribe())
	subscribe(quiet, "mine", "")
	testenv.Must(t, sub.Flush())
	testenv.Must(t, quiet.Flush())
	for i := range 20 {
		testenv.Must(t, pub.Publish("a.b", make([]byte, i)))
		testenv.Must(t, pub.Publish("a.c", nil))
		testenv.Must(t, pub.Publish("w", []byte("work")))
		testenv.Must(t, quiet.Publish("mine", []byte("for nobody")))
	}
	msg := nats.NewMsg("a.h")
	msg.Header.Set("K", "v")
	msg.Data = []byte("with a header")
	testenv.Must(t, pub.PublishMsg(msg))
	_, err := pub.Request("nobody", nil, patience)
	if err == nil {
		t.Error("a request without subscribers has an answer")
	}
	testenv.Must(t, pub.Flush())
	testenv.Must(t, quiet.Flush())
	for range 41 {
		_, err := all.NextMsg(patience)
		testenv.Must(t, err)
	}
	testenv.Must(t, sub.Flush())
	short := connect("short")
	subscribe(short, "x.y", "")
	testenv.Must(t, short.Flush())
	short.Close()
}

// violations are texts for which a server closes the connection.
var violations = map[string]string{
	"unknown operation": "ZZZ\r\n",
	"payload":           "PUB a 1001\r\n",
	"control line":      "PUB " + strings.Repeat("a", 5000) + " 1\r\n",
	"protocol version":  `CONNECT {"protocol":2}` + "\r\n",
	"no headers":        `CONNECT {"no_responders":true,"headers":false}` + "\r\n",
	"account":           `CONNECT {"account":"X"}` + "\r\n",
	"an error":          "-ERR 'x'\r\n",
	"arguments":         "SUB\r\n",
	"silent end":        "",
}

// violateProtocol connects a client for each violation. The client has the name of the violation.
func violateProtocol(t *testing.T, addr string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(violations)) {
		conn, err := net.Dial("tcp", addr)
		testenv.Must(t, err)
		hello := fmt.Sprintf("CONNECT {\"verbose\":false,\"name\":%q,\"lang\":\"raw\",\"version\":\"1\",\"user\":\"eve\"}\r\nPING\r\n", name)
		if !strings.HasPrefix(violations[name], "CONNECT") { // nats-server removes the subscriptions before it refuses a CONNECT
			hello = strings.Replace(hello, "PING", "SUB mine 1\r\nPING", 1)
		}
		_, err = io.WriteString(conn, hello)
		testenv.Must(t, err)
		for pong, buf := "", make([]byte, 4096); !strings.Contains(pong, "PONG\r\n"); {
			n, err := conn.Read(buf)
			testenv.Must(t, err)
			pong += string(buf[:n])
		}
		if text := violations[name]; text == "" {
			testenv.Must(t, conn.(*net.TCPConn).CloseWrite())
		} else {
			_, err = io.WriteString(conn, text)
			testenv.Must(t, err)
		}
		_, _ = io.Copy(io.Discard, conn)
		conn.Close()
	}
}

// withoutInbox removes the random part of an inbox subject.
func withoutInbox(subject string) string {
	if strings.HasPrefix(subject, nats.InboxPrefix) {
		return nats.InboxPrefix
	}
	return subject
}

func seenVarz(seen map[string]any, m monitorClient) {
	v := m.varz()
	seen["varz"] = fmt.Sprint(v.Proto, v.Version, v.MaxConn, v.MaxSubs, v.MaxPingsOut, v.MaxControlLine, v.MaxPayload, v.MaxPending,
		v.WriteDeadline, v.Host, v.HTTPHost, v.Cores, v.MaxProcs, v.HTTPBasePath, v.HTTPSPort)
	seen["varz connections"] = fmt.Sprint(v.Connections, v.TotalConnections, v.Routes, v.Remotes, v.Leafs, v.Subscriptions)
	seen["varz in"] = fmt.Sprint(v.InMsgs, v.InBytes, v.InClientMsgs, v.InClientBytes)
	seen["varz out"] = fmt.Sprint(v.OutMsgs, v.OutBytes, v.OutClientMsgs, v.OutClientBytes)
	seen["varz trouble"] = fmt.Sprint(v.SlowConsumers, v.StaleConnections, *v.SlowConsumersStats, *v.StaleConnectionStats)
}

func seenConnz(seen map[string]any, m monitorClient) {
	for _, query := range []string{
		"", "limit=2", "offset=1", "offset=99", "limit=-1", "state=closed", "state=all", "state=any&limit=1", "cid=999999", "acc=$G", "acc=NONE",
		"user=bob", "user=bob&state=all", "user=eve", "user=eve&state=closed", "user=eve&state=all&limit=2", "user=%5BREDACTED%5D",
		"user=nobody", "user=nobody&state=closed", "user=nobody&state=all", "user=bob&cid=1", "user=nobody&cid=1",
		"mqtt_client=x", "mqtt_client=x&state=all", "mqtt_client=x&user=bob",
	} {
		c := m.connz(query)
		seen["connz "+query] = fmt.Sprint(c.NumConns, c.Total, c.Offset, c.Limit, len(c.Conns))
	}
	for _, sort := range []string{"cid", "start", "subs", "msgs_to", "msgs_from", "bytes_to", "bytes_from", "uptime"} {
		var names []string
		for _, i := range m.connz("limit=1&sort=" + sort).Conns {
			names = append(names, i.Name)
		}
		seen["connz by "+sort] = names
	}
	// nats-server can count a PING or PONG as pending, even if the client has read it.
	var all []*stock.ConnInfo
	testenv.Eventually(m.t, "empty write queues", func() bool {
		all = m.connz("state=all&subs=1").Conns
		for _, i := range all {
			if i.Stop == nil && i.Pending > 0 {
				return false
			}
		}
		return true
	})
	for _, i := range all {
		for j, s := range i.Subs {
			i.Subs[j] = withoutInbox(s)
		}
		slices.Sort(i.Subs)
		if i.Stop != nil {
			i.Pending = 0 // in nats-server, this may include its -ERR
		}
		seen["connection "+i.Name] = fmt.Sprint(i.Kind, i.Type, i.IP, i.Stop != nil, i.Reason, i.Pending, i.InMsgs, i.OutMsgs, i.InBytes, i.OutBytes,
			i.NumSubs, i.Lang, i.Version, i.Subs, i.AuthorizedUser, i.Account)
	}
}
