package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// names lists clients with their states.
func names(o *Overview) string {
	var list []string
	for _, c := range o.Clients {
		list = append(list, c.Name+" "+c.State)
	}
	return strings.Join(list, ", ")
}

// The overview of the recorded cluster.
func TestOverview(t *testing.T) {
	all := []string{"http://n1", "n2", "http://n3/"}
	first, second, later := snapshotOf(t, "first", all...), snapshotOf(t, "second", all...), snapshotOf(t, "later", all...)

	o := NewSurvey(second, first).Overview("", 1)
	if o.Status != Critical || !strings.Contains(o.Summary, "1 stuck") || !strings.Contains(o.Summary, "1 lost subscriber") {
		t.Errorf("%v: %s", o.Status, o.Summary)
	}
	if got := names(o); got != "billing-2 stuck" || o.Matching < 5 || o.States[stuck] != 1 {
		t.Errorf("first of %d is %s; %v", o.Matching, got, o.States)
	}
	if c := o.Clients[0]; c.Flow == nil || c.Flow.Out == 0 || !strings.Contains(c.Why, "has read nothing for") || c.Server == "" || c.Subjects[0].Subject != "orders.*" {
		t.Errorf("%+v, %+v", c, c.Flow)
	}
	if len(o.Servers) != 3 || o.Servers[0].Name != "n1" || o.Servers[1].Connections != 3 {
		t.Errorf("servers: %+v", o.Servers)
	}
	if l := o.Losses; len(l) != 1 || l[0].Names[0] != "shipping" || l[0].Reason != "Stale Connection" || l[0].Clients != 1 || l[0].Back != 0 {
		t.Errorf("losses: %+v", l)
	}
	if l := NewSurvey(later, second).Overview("", 1).Losses; len(l) != 2 || l[0].Names[0] != "billing-2" || l[1].Names[0] != "shipping" {
		t.Errorf("later: %+v", l)
	}
}

func TestOverviewOfAFullServer(t *testing.T) {
	for _, c := range []struct {
		quota   quota
		level   Level
		summary string
	}{
		{quota{99, 100}, Note, "No clients are connected"},
		{quota{101, -1}, Note, "No clients are connected"},
		{quota{101, 100}, Critical, "No clients are connected: 1 stream fault"},
	} {
		snapshot := SnapshotOf(Server{Name: "n1", Streams: []Stream{{Name: "S", serverQuota: c.quota}}})
		if o := NewSurvey(snapshot, nil).Overview("", 1); o.Status != c.level || o.Summary != c.summary {
			t.Errorf("%v: %v, %s", c.quota, o.Status, o.Summary)
		}
	}
}

// The column "Queued" has the same number as the reason for the state.
func TestOverviewCountsAFullSocket(t *testing.T) {
	now := time.Now()
	snapshot := manyClients(now, 1, func(_ int, c *Client) {
		c.Socket = &Socket{Unsent: 1 << 20, Full: true}
		c.StuckSince = now.Add(-time.Minute)
	})
	c := NewSurvey(snapshot, nil).Overview("", 1).Clients[0]
	if c.Pending != 1<<20 || !strings.Contains(c.Why, "1.0 MiB are queued") {
		t.Errorf("%+v", c)
	}
}

// A publisher need not read, so an unanswered PING is no problem unless its host is gone.
func TestOverviewOfASilentClient(t *testing.T) {
	for name, c := range map[string]struct {
		kind   string
		subs   int
		socket *Socket
		state  string
		status Level
	}{
		"publisher":                {"Client", 0, nil, quiet, Note},
		"publisher on a dead host": {"Client", 0, &Socket{Unsent: 6, Resent: 3}, deaf, Critical},
		"unlisted subscription":    {"Client", 1, nil, deaf, Critical},
		"leaf connection":          {leafKind, 0, nil, deaf, Critical},
	} {
		snapshot := manyClients(noon, 1, func(_ int, client *Client) {
			client.Kind, client.Subs, client.NumSubs, client.Socket = c.kind, nil, c.subs, c.socket
			client.Unanswered, client.Active = 50_000, noon.Add(-time.Minute)
		})
		o := NewSurvey(snapshot, nil).Overview("", 1)
		if o.Clients[0].State != c.state || o.Status != c.status || len(o.Unseen) > unseenByEveryPage {
			t.Errorf("%s: %s, %v, unseen %q; want %s, %v", name, o.Clients[0].State, o.Status, o.Unseen, c.state, c.status)
		}
	}
}

// Vigil's broker sends a silent publisher no PING for 2 minutes. That is no fault, and no sign of life.
func TestOverviewOfAPublisherWithoutPings(t *testing.T) {
	for silence, want := range map[time.Duration]string{10 * time.Second: alive, time.Minute: quiet} {
		snapshot := manyClients(noon, 1, func(_ int, c *Client) { c.Subs, c.Active = nil, noon.Add(-silence) })
		o := NewSurvey(snapshot, nil).Overview("", 1)
		if o.Clients[0].State != want || o.Status != Note || len(o.Unseen) > unseenByEveryPage {
			t.Errorf("after %v: %s, %v, unseen %q; want %s and no fault", silence, o.Clients[0].State, o.Status, o.Unseen, want)
		}
	}
}

// manyClients returns a snapshot of a broker with n clients. change can modify each of them.
func manyClients(now time.Time, n int, change func(i int, c *Client)) *Snapshot {
	server := Server{ID: "S", Now: now, Vigil: true}
	for i := range n {
		c := Client{CID: uint64(i + 1), Name: fmt.Sprint("c", i), IP: "10.0.0.1", Port: i, Start: now.Add(-time.Minute), Active: now,
			Subs: []Subscription{{Subject: "orders.*"}}}
		change(i, &c)
		server.Clients = append(server.Clients, c)
	}
	return SnapshotOf(server)
}

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func TestOverviewListsInboxesLast(t *testing.T) {
	o := NewSurvey(manyClients(noon, 1, func(_ int, c *Client) {
		c.Subs = []Subscription{{Subject: "_INBOX.x.*"}, {Subject: "orders.new"}, {Subject: "api.orders"}}
	}), nil).Overview("", 1)
	want := []Subject{{Subject: "api.orders"}, {Subject: "orders.new"}, {Subject: "_INBOX.x.*"}}
	if got := o.Clients[0].Subjects; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Names are in one line, without control characters, and cut to maxOnPage.
func TestOverviewOfNames(t *testing.T) {
	given := []string{"<script>alert(1)</script>", "\x1b[31mred\x1b[0m\r\n", strings.Repeat("ü", 10000), "\u202egnp.exe", `CORP\\host\new`}
	want := []string{given[0], `\x1b[31mred\x1b[0m\r\n`, strings.Repeat("ü", maxOnPage-1) + "…", `\u202egnp.exe`, given[4]}
	o := NewSurvey(manyClients(noon, len(given), func(i int, c *Client) {
		c.Name, c.User, c.Subs[0].Subject, c.Subs[0].Queue = given[i], given[i], given[i], given[i]
	}), nil).Overview("", 10)
	for i, c := range o.Clients {
		for _, got := range []string{c.Name, c.User, c.Subjects[0].Subject, c.Subjects[0].Queue} {
			if got != want[i] {
				t.Errorf("%q is shown as %q", given[i], got)
			}
		}
	}
}

// The overview has only the first clients, those with a problem first. A search finds the others.
func TestOverviewOfThousands(t *testing.T) {
	s := NewSurvey(manyClients(noon, 12345, func(i int, c *Client) {
		switch i {
		case 7000:
			c.Unanswered, c.Active = 6000, noon.Add(-7*time.Second)
		case 8000:
			c.Pending, c.Subs = 1<<20, []Subscription{{Subject: "stock.>", Queue: "depot"}}
		}
	}), nil)
	for _, c := range []struct {
		search   string
		matching int
		first    string
	}{
		{"", 12345, "c7000 deaf, c8000 slow, c0 alive"},
		{" C7000 ", 1, "c7000 deaf"},
		{"deaf", 1, "c7000 deaf"},
		{"stale", 1, "c7000 deaf"},
		{"Depot", 1, "c8000 slow"},
		{"stock.nails.small", 1, "c8000 slow"}, // matches its subscription to stock.>
		{"orders.new", 12344, "c7000 deaf, c0 alive, c1 alive"},
		{"10.0.0.1:8000", 1, "c8000 slow"},
		{"nobody", 0, ""},
	} {
		if o := s.Overview(c.search, 3); o.Matching != c.matching || names(o) != c.first {
			t.Errorf("%q: %d, %s", c.search, o.Matching, names(o))
		}
	}
	if o := s.Overview("", 3); o.Summary != "12,345 clients: 1 stale, 1 slow" || o.Status != Critical {
		t.Error(o.Summary)
	}
}

// A hundred connections that are lost at the same time are one Loss. Some of the clients have
// reconnected.
func TestLosses(t *testing.T) {
	o := NewSurvey(manyClients(noon, 200, func(i int, c *Client) {
		ended := noon.Add(-time.Duration(30+i%5) * time.Second)
		switch {
		case i < 100:
			c.Active, c.Stop, c.Reason = c.Start, &ended, "Stale Connection"
		case i < 150: // these have reconnected
			c.Name, c.Start = fmt.Sprint("c", i-100), noon.Add(-time.Second)
		case i == 150:
			c.Stop, c.Reason = &ended, "Client Closed" // does not count as lost
		case i == 151:
			long := noon.Add(-2 * maxDisconnectAge)
			c.Stop, c.Reason = &long, "Slow Consumer (Pending Bytes)"
		}
	}), nil).Overview("", 0)
	if o.Summary != "98 clients: 50 lost subscribers" || o.Status != Critical {
		t.Error(o.Summary)
	}
	if l := o.Losses; len(l) != 2 || l[0].Clients != 100 || l[0].Back != 50 || len(l[0].Names) != maxLossNames || l[1].Clients != 1 || l[1].Names[0] != "c151" {
		t.Errorf("%+v", l)
	}
}

// A load balancer connects and resets every second. Only a connection that was used is a lost client.
func TestPortChecksAreNoLosses(t *testing.T) {
	o := NewSurvey(manyClients(noon, 100, func(i int, c *Client) {
		ended := noon.Add(-time.Duration(i) * time.Second)
		c.Stop, c.Reason = &ended, []string{"Read Error", "Write Error"}[i%2]
		c.Name, c.Subs = "", nil
		if i == 99 {
			c.InMsgs = 1
		}
	}), nil).Overview("", 0)
	if len(o.Losses) != 1 || o.Losses[0].Clients != 1 {
		t.Errorf("%s: %+v", o.Summary, o.Losses)
	}
}

func TestRates(t *testing.T) {
	var r Rates
	note := func(after time.Duration, messages map[string]int64) {
		statistics := make(map[string]Statistics)
		for id, n := range messages {
			statistics[id] = Statistics{InMsgs: n, OutMsgs: 2 * n, Connections: 3}
		}
		r.Add(noon.Add(after), statistics)
	}
	note(0, map[string]int64{"a": 1000, "b": 1000})
	note(time.Second, map[string]int64{"a": 9999, "b": 9999})     // too soon
	note(5*time.Second, map[string]int64{"a": 1050, "b": 1000})   // 10 per second
	note(10*time.Second, map[string]int64{"a": 1150, "new": 500}) // b restarted as "new", without earlier statistics
	note(15*time.Second, map[string]int64{"a": 150, "new": 500})  // a restarted server counts from 0: no negative rate
	var got []string
	for _, rate := range r.All() {
		got = append(got, fmt.Sprint(rate.InMsgs, rate.OutMsgs, rate.Connections))
	}
	if want := []string{"10 20 6", "20 40 6", "0 0 6"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for i := range 2 * maxRates {
		note(time.Minute+time.Duration(i)*RateEvery, map[string]int64{"a": 1})
	}
	if all := r.All(); len(all) != maxRates || all[0].Time.After(all[1].Time) {
		t.Errorf("%d are kept", len(all))
	}
}
