package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// history makes one snapshot after another, as the page does.
type history struct {
	t        *testing.T
	now      time.Time
	previous Snapshot
}

func newHistory(t *testing.T) *history { return &history{t: t, now: time.Unix(1e9, 0)} }

// after wants a headline that ends with this text, for the next snapshot.
func (h *history) after(d time.Duration, want string, servers ...Server) {
	h.t.Helper()
	h.now = h.now.Add(d)
	s := &Snapshot{At: h.now}
	for _, server := range servers {
		server.Now = h.now
		s.Servers = append(s.Servers, server)
	}
	s.Recall(&h.previous)
	h.previous = *s
	o := NewSurvey(s, nil).Overview("", 1)
	if !strings.HasSuffix(o.Summary, want) || (o.Status == Note) != (want == green) {
		h.t.Errorf("at %v: %v: %s; want %q", h.now, o.Status, o.Summary, want)
	}
}

const green = "No clients are connected"

func TestVanishedServer(t *testing.T) {
	n1, n2 := Server{ID: "A", Name: "n1"}, Server{ID: "B", Name: "n2"}
	h := newHistory(t)
	h.after(0, green, n1, n2)
	h.after(time.Second, "server n2", n1)
	h.after(time.Second, green, n1, Server{ID: "C", Name: "n2"})
	h.after(time.Hour, "server n2", n1)
	h.after(9*time.Minute, "server n2", n1)
	h.after(2*time.Minute, green, n1)
}

func TestVanishedServerWithoutAName(t *testing.T) {
	unnamed := func(id string) Server { return Server{ID: id, Name: id} }
	h := newHistory(t)
	h.after(0, green, unnamed("A"), unnamed("B"), unnamed("C"))
	h.after(time.Second, "server A", unnamed("B"), unnamed("C"))
	h.after(time.Second, "server B", unnamed("C"), unnamed("D"))
	h.after(time.Second, green, unnamed("C"), unnamed("D"), unnamed("E"))
}

func TestVanishedStream(t *testing.T) {
	h := newHistory(t)
	with := func(id, name string, age time.Duration) Server {
		return Server{ID: id, Name: "n1", Streams: []Stream{{Name: name, Created: h.now.Add(-age)}}}
	}
	h.after(0, green, with("A", "ORDERS", time.Hour))
	h.after(time.Second, "stream ORDERS", with("A", "KV_job1", 0))
	h.after(61*time.Second, green, with("A", "KV_job2", 0))
	h.after(time.Minute, green, with("A", "KV_job3", 0))
	h.after(time.Second, "stream KV_job3", with("B", "KV_job4", 0)) // the server has restarted
	h.after(61*time.Second, green, with("B", "KV_job5", 0))
}

// A list is often incomplete while a cluster deletes a stream.
func TestShortLivedStreamVanishesFromAnIncompleteList(t *testing.T) {
	h := newHistory(t)
	server := Server{ID: "A", Name: "n1"}
	withBucket := server
	withBucket.Streams = []Stream{{Name: "KV_job", Created: h.now}}
	h.after(0, green, withBucket)
	incomplete := Snapshot{At: h.now, Servers: []Server{server}, streamGaps: []Gap{{What: "the streams"}}}
	incomplete.Recall(&h.previous)
	h.previous = incomplete
	h.after(time.Second, green, server)
}

func TestNewStreamMayLackALeader(t *testing.T) {
	// The snapshot is from 03:04:05.
	for created, want := range map[string]Level{"03:04:04": Note, "03:04:02": Critical} {
		s := withStreams(t, `[{"name":"KV_job","created":"2026-01-02T`+created+`Z","cluster":{"name":"c"}}]`)
		if o := NewSurvey(s, nil).Overview("", 1); o.Status != want {
			t.Errorf("created at %s: %v: %s", created, o.Status, o.Summary)
		}
	}
}

func TestClientThatVanishesWhileBehind(t *testing.T) {
	start := time.Now()
	var previous Snapshot
	look := func(after time.Duration, servers ...Server) (Level, string) {
		s := &Snapshot{At: start.Add(after), OwnAccountOnly: true, Account: globalAccount}
		for _, server := range servers {
			server.Now = s.At
			s.add(server)
		}
		s.Recall(&previous)
		previous = *s
		o := NewSurvey(s, nil).Overview("", 1)
		return o.Status, fmt.Sprint(o.Findings)
	}
	reader := func(cid uint64, name string, pending int64) Client {
		c := Client{CID: cid, Name: name, Start: start, Pending: pending, Subs: []Subscription{{Subject: "_INBOX.a"}}}
		if name == "siren" {
			c.StuckSince = start
		}
		return c
	}
	look(0, Server{ID: "S", Clients: []Client{reader(1, "siren", slowBacklog), reader(2, "archive", slowBacklog)}})
	look(time.Second, Server{ID: "S", Clients: []Client{reader(1, "siren", slowBacklog), reader(2, "archive", 0), reader(3, "export", slowBacklog)}})
	look(2 * time.Second) // the server does not answer
	if level, findings := look(3*time.Second, Server{ID: "S"}); level != Warning || !strings.Contains(findings, "siren") || strings.Contains(findings, "archive") || strings.Contains(findings, "export") {
		t.Errorf("after both have left: %v, %s", level, findings)
	}
	if level, findings := look(missLost+2*time.Second, Server{ID: "S"}); level != Note {
		t.Errorf("after 10 minutes: %v, %s", level, findings)
	}
}

func TestOnlyRenewedCredentialsMayHaveAnotherKey(t *testing.T) {
	for reason, want := range map[string]Level{"Credentials Revoked": Note, "Stale Connection": Warning} {
		now := time.Now()
		till := func(cid uint64, key string, age time.Duration) Client {
			return Client{CID: cid, Name: "till", User: "U" + strings.Repeat(key, keyLength-1), Start: now.Add(-age), Subs: []Subscription{{Subject: "prices"}}}
		}
		lost := till(1, "A", time.Hour)
		lost.Stop, lost.Reason = new(now.Add(-time.Minute)), reason
		lost.Subs = append(lost.Subs, Subscription{Subject: "till.a"})
		next := till(2, "B", 30*time.Second)
		if want == Note {
			next.Subs = lost.Subs
		}
		if o := NewSurvey(SnapshotOf(Server{ID: "S", Now: now, Clients: []Client{lost, next}}), nil).Overview("", 1); min(o.Status, Warning) != want {
			t.Errorf("%s: %v, %v", reason, o.Status, o.Findings)
		}
	}
}
