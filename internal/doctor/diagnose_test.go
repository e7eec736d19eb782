package doctor

import (
	"context"
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	subjects "vigil/internal/protocol/subject"
)

// recorded is an http.RoundTripper that returns recorded answers of nats-server's monitoring, from
// testdata/NAME/HOST. The names are first, second and later, in the order in which they were
// recorded. The servers n1 to n3 are a cluster:
//
//   - billing-2 reads nothing, while shop publishes to orders.new. Before later, the server disconnected it.
//   - billing-1 reads. shipping answered no PING, and was disconnected before first.
//   - audit is subscribed to orders.nwe, stranger is in another account, silent has no subscription.
//   - The stream ORDERS stores orders.>, and no program reads from its consumer.
type recorded string

// RoundTrip implements http.RoundTripper.
func (look recorded) RoundTrip(r *http.Request) (*http.Response, error) {
	file, err := os.Open(filepath.Join("testdata", string(look), r.URL.Host, r.URL.Path+".json"))
	if err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: file, Request: r}, nil
}

func snapshotOf(t *testing.T, look string, hosts ...string) *Snapshot {
	t.Helper()
	s, err := QueryMonitoring(context.Background(), &http.Client{Transport: recorded(look)}, hosts, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// checkReport compares the findings with want, one per line with level, kind and text.
func checkReport(t *testing.T, r Report, status Level, want string) {
	t.Helper()
	var found []string
	for _, f := range r.Findings {
		if f.Remedy == "" {
			t.Errorf("%q does not say what to do", f.Text)
		}
		found = append(found, levelNames[f.Level]+" "+f.Kind+": "+f.Text)
	}
	if got := strings.Join(found, "\n"); r.Status != status || got != strings.TrimSpace(want) {
		t.Errorf("%s: status %s, want %s; found\n%s\nwant\n%s", r.Subject, levelNames[r.Status], levelNames[status], got, want)
	}
}

func TestIncident(t *testing.T) {
	all := []string{"http://n1", "n2", "http://n3/"}
	first, second, later := snapshotOf(t, "first", all...), snapshotOf(t, "second", all...), snapshotOf(t, "later", all...)

	r := Diagnose("orders.new", "APP", second, first)
	checkReport(t, r, Critical, `
critical stuck: billing-2 has read nothing for 765 ms: 6.9 MiB are queued for it
critical gone: shipping disconnected 7.1 s ago and has not reconnected: stale connection, it answered no PING
warning consumer: consumer reports of stream ORDERS has 100 messages to deliver, but no program requests them (the server does not name its reader)
ok account: stranger is subscribed in another account, OTHER
ok near: audit is subscribed to orders.nwe, not orders.new: probably a typo
ok stream: stream ORDERS stores the messages: it has 100 messages, the last 712 ms ago
ok queue: if a server loses power, queue group billing can lose messages: the others still route to its members there`)
	if len(r.Subscribers) != 2 || r.Subscribers[0].Name != "billing-2" || r.Subscribers[0].State != stuck || r.Subscribers[1].State != quiet {
		t.Errorf("subscribers %+v", r.Subscribers)
	}
	t.Log("\n" + r.Text())

	checkReport(t, Diagnose("orders.new", "APP", later, second), Critical, `
critical gone: billing-2 disconnected 7.9 s ago and has not reconnected: stale connection, it answered no PING
critical gone: shipping disconnected 19.1 s ago and has not reconnected: stale connection, it answered no PING
warning consumer: consumer reports of stream ORDERS has 100 messages to deliver, but no program requests them (the server does not name its reader)
ok account: stranger is subscribed in another account, OTHER
ok near: audit is subscribed to orders.nwe, not orders.new: probably a typo
ok stream: stream ORDERS stores the messages: it has 100 messages, the last 12.8 s ago
ok queue: if a server loses power, queue group billing can lose messages: the others still route to its members there`)

	checkReport(t, Diagnose("invoices", "", second, first), Critical, `
critical nobody: there are no subscribers to invoices
ok idle: connected, but without any subscription: silent`)

	// One of the servers does not answer.
	r = Diagnose("orders.new", "APP", snapshotOf(t, "later", "n1", "n9"), nil)
	if f := r.Findings[0]; r.Status != Warning || f.Kind != kindServer || !strings.Contains(f.Text, "http://n9") {
		t.Errorf("n9 does not answer: %+v", r)
	}

	alone := Diagnose("orders.new", "", snapshotOf(t, "first", "n1"), nil)
	if len(alone.Unseen) != 2 || !strings.Contains(alone.Unseen[0], "2 other servers of the cluster") {
		t.Errorf("one of three servers was queried; unseen: %q", alone.Unseen)
	}
}

// oneClient returns a snapshot of a server with the client c, which is subscribed to orders.* by
// default.
func oneClient(c Client) *Snapshot {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	c.Kind, c.IP, c.Port, c.Start = "Client", "10.0.0.7", 5000, now.Add(-time.Hour)
	if c.Active.IsZero() {
		c.Active = now.Add(-12 * time.Second)
	}
	if c.Subs == nil {
		c.Subs = []Subscription{{Subject: "orders.*"}}
	}
	return &Snapshot{At: now, Servers: []Server{{ID: "N", Name: "n1", Now: now, Clients: []Client{c}}}}
}

// States that the recorded answers do not contain.
func TestClientStates(t *testing.T) {
	token := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"nats":{"sub":{"deny":["orders.new"]}}}`)) + ".x"
	for _, tc := range []struct {
		name   string
		client Client
		was    *Client
		state  string
		want   string
	}{
		{name: "nothing is known", client: Client{Name: "a"}, state: quiet},
		{name: "it sends messages", client: Client{Name: "a", InMsgs: 2}, was: &Client{InMsgs: 1}, state: alive},
		{name: "the PONG may still come", client: Client{Name: "a", Unanswered: 4900}, state: quiet},
		{name: "data arrived after the PING", client: Client{Name: "a", Unanswered: 13000}, state: quiet},
		{name: "a PING is unanswered", client: Client{Name: "a", Unanswered: 5300}, state: deaf,
			want: "critical deaf: a is stale: it has not answered a PING for 5.3 s; last data from it 12.0 s ago"},
		{name: "its host does not answer", client: Client{Name: "a", Socket: &Socket{Unsent: 70, Resent: 3}}, state: deaf,
			want: "critical deaf: a is stale: it has not acknowledged 70 B that TCP sent again 3 times: its host or the network is down"},
		{name: "its program reads nothing", client: Client{Name: "a", Pending: 1 << 20, Socket: &Socket{Unsent: 1 << 20, Full: true}}, was: &Client{Socket: &Socket{Unsent: 1 << 20, Full: true}}, state: stuck,
			want: "critical stuck: a has read nothing for 1.0 s: 2.0 MiB are queued for it; its host still answers"},
		{name: "it reads slowly", client: Client{Name: "a", Pending: 1 << 20, OutBytes: 9 << 20}, was: &Client{Pending: 1 << 20, OutBytes: 8 << 20}, state: slow,
			want: "warning slow: a has been slow for 1.0 s: 1.0 MiB are queued for it"},
		{name: "only its host acknowledges", client: Client{Name: "a", OutMsgs: 2, Socket: &Socket{}}, was: &Client{OutMsgs: 1}, state: quiet},
		{name: "denied", client: Client{Name: "a", JWT: token}, state: quiet,
			want: "critical forbidden: a is subscribed, but has no permission to receive orders.new: its JWT denies orders.new"},
		{name: "a name with control characters", client: Client{Name: "a\x1b[2J\n\u202eb", Pending: 1 << 20}, state: slow,
			want: `warning slow: a\x1b[2J\n\u202eb is slow: 1.0 MiB are queued for it`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var previous *Snapshot
			if tc.was != nil {
				previous = oneClient(*tc.was)
				previous.Servers[0].Now = previous.At.Add(-time.Second)
			}
			r := Diagnose("orders.new", "", oneClient(tc.client), previous)
			status := Note
			if tc.want != "" {
				status = r.Findings[0].Level
			}
			checkReport(t, r, status, tc.want)
			if len(r.Subscribers) != 1 || r.Subscribers[0].State != tc.state {
				t.Errorf("subscribers %+v, want one that is %s", r.Subscribers, tc.state)
			}
			if strings.ContainsAny(r.Text(), "\x1b\u202e") {
				t.Errorf("the text contains control characters: %q", r.Text())
			}
		})
	}
}

// Vigil's broker sends PINGs to silent clients, so a client without an unanswered PING is alive.
func TestVigil(t *testing.T) {
	s := oneClient(Client{Name: "a"})
	s.Servers[0].Vigil = true
	if r := Diagnose("orders.new", "", s, nil); r.Subscribers[0].State != alive || len(r.Unseen) != 0 {
		t.Errorf("%+v", r)
	}
}

// A stream is reported once, even if several servers have it. Without a leader, it is a critical
// finding.
func TestStreamWithoutLeader(t *testing.T) {
	stream := func(leader string) (s Stream) {
		s.Account, s.Name, s.Cluster, s.Config.Subjects = globalAccount, "ORDERS", &Group{Leader: leader}, []string{"orders.>"}
		s.Consumers = []Consumer{{Name: "reports", Pending: 5}}
		return s
	}
	for leader, want := range map[string]string{
		"":   "critical stream: stream ORDERS has no leader, so it stores and delivers nothing",
		"n1": "warning consumer: consumer reports of stream ORDERS has 5 messages to deliver, but no program requests them (the server does not name its reader)\nok stream: stream ORDERS stores the messages: it has 0 messages",
	} {
		now := oneClient(Client{Name: "a"})
		now.Servers = append(now.Servers, Server{ID: "M", Name: "n2", Now: now.At, Streams: []Stream{stream("")}})
		now.Servers[0].Streams = []Stream{stream(leader)}
		now.Servers[1].Streams[0].Consumers = nil
		status := Warning
		if leader == "" {
			status = Critical
		}
		checkReport(t, Diagnose("orders.new", "", now, nil), status, want)
	}
}

// A client that has reconnected is only a note. Missing permissions are a problem.
func TestReconnectedAndPermissions(t *testing.T) {
	now := oneClient(Client{CID: 9, Name: "a"})
	server := &now.Servers[0]
	stop := server.Now.Add(-90 * time.Second)
	gone := server.Clients[0]
	gone.CID, gone.Start, gone.Stop, gone.Reason = 3, gone.Start.Add(-time.Hour), &stop, "Slow Consumer (Write Deadline)"
	gone.Active, server.Clients[0].Start = stop, stop.Add(time.Second)
	server.Clients = append([]Client{gone}, server.Clients...)
	checkReport(t, Diagnose("orders.new", "", now, nil), Note,
		"ok back: a disconnected 1 min 30 s ago and has reconnected; it missed the messages in between: slow consumer, too much was queued for it or it read nothing for too long")

	now = oneClient(Client{Name: "a"})
	now.SetUser(&User{Name: "u", Account: globalAccount, Permissions: &Permissions{Publish: &Subjects{Allow: []string{"audit.>"}}, Subscribe: &Subjects{Deny: []string{"orders.>"}}}})
	checkReport(t, Diagnose("orders.new", "", now, nil), Critical, `
critical forbidden: user u has no permission to subscribe to orders.new: orders.> is denied
warning forbidden: user u has no permission to publish to orders.new: only audit.> is allowed`)

	if r := Diagnose("orders.new", "", &Snapshot{Unseen: []string{noList + "; " + getList}}, nil); r.Status != Unknown {
		t.Errorf("nothing was seen: %+v", r)
	}
	if r := Diagnose("orders.new", "", &Snapshot{ConnectionLoss: "the connection is lost", Unseen: []string{noList + "; " + getList}}, nil); r.Status != Critical || len(r.Unseen) != 0 {
		t.Errorf("the connection is lost: %+v", r)
	}
	if r := Diagnose("orders.new", "", &Snapshot{Probe: &Probe{Nobody: true}}, nil); r.Status != Critical {
		t.Errorf("the probe had no responders: %+v", r)
	}
}

func TestNear(t *testing.T) {
	for _, tc := range []struct{ pattern, subject, want string }{
		{"orders.new", "orders.new", "meets"},
		{"*.new", "orders.>", "meets"},
		{"Orders.new", "orders.new", "case"},
		{"orders*", "orders", "whole token"},
		{"orders.new.>", "orders.new", "below orders.new"},
		{"orders", "orders.new", "orders.> would"},
		{"orders.*", "orders.new.eu", "orders.> would"},
		{"orders.new.eu", "orders.new", "one token fewer"},
		{"orders.new", "prod.orders.new", "the subject has one more token at the beginning"},
		{"prod.orders.new", "orders.new", "the subscription has one more token at the beginning"},
		{"orders-new", "orders.new", "dots"},
		{"order.new", "orders.new", "typo"},
		{"ordres.>", "orders.new", "typo"},
		{"orders.nwe", "orders.new", "typo"},
		{"orders.old", "orders.new", ""},
		{"orders.get", "orders.set", ""},
		{"shard1.new", "shard2.new", ""},
		{"orders.new.eu.1", "orders.new", ""},
	} {
		got := explainMiss(tc.pattern, tc.subject)
		if subjects.Overlap(tc.pattern, tc.subject) {
			got = "meets"
		}
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s for %s: %q, want %q", tc.pattern, tc.subject, got, tc.want)
		}
	}
}

// The lines are from a Linux kernel, except the second one. It was written by hand from the kernel's
// source, and has a segment that was sent again three times.
func TestSockets(t *testing.T) {
	s := &Snapshot{Servers: []Server{{Clients: []Client{{IP: "127.0.0.1", Port: 0xCD64}, {IP: "10.0.0.7", Port: 5000}, {IP: "::1", Port: 1}}}}}
	s.Sockets(`  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   1: 0000000000000000FFFF00000100007F:B593 0000000000000000FFFF00000100007F:CD64 01 002AC800:00000000 04:00000010 00000000     0        0 3818576 2 0000000086875423 20 0 0 12 -1
`, `  10: 0100000A:107E 0700000A:1388 01 00000046:00000000 01:00000064 00000003     0        0 3818349 2 00000000cd4fc4fb 160 8 0 10 -1
`)
	var got []Socket
	for _, c := range s.Servers[0].Clients {
		if c.Socket != nil {
			got = append(got, *c.Socket)
		}
	}
	if want := []Socket{{Unsent: 2803712, Full: true}, {Unsent: 70, Resent: 3}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
