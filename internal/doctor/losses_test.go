package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// subscriberTo returns an open connection that began 10 s before noon.
func subscriberTo(name string, subjects ...string) Client {
	c := Client{Name: name, IP: "10.0.0.1", Start: noon.Add(-10 * time.Second), Active: noon, NumSubs: len(subjects)}
	for _, subject := range subjects {
		c.Subs = append(c.Subs, Subscription{Subject: subject})
	}
	return c
}

func inGroup(queue string, c Client) Client {
	c.Subs[0].Queue = queue
	return c
}

func closedAgo(ago time.Duration, reason string, c Client) Client {
	c.Start, c.Active, c.Stop, c.Reason = noon.Add(-ago-time.Minute), noon.Add(-ago-time.Second), new(noon.Add(-ago)), reason
	return c
}

func overviewOf(clients ...Client) *Overview {
	for i := range clients {
		clients[i].CID = uint64(i + 1)
	}
	return NewSurvey(SnapshotOf(Server{ID: "S", Now: noon, Vigil: true, Clients: clients}), nil).Overview("", 1)
}

func TestLostSubscriberOnThePage(t *testing.T) {
	billing := func(subjects ...string) Client { return subscriberTo("billing", subjects...) }
	stale := func(subjects ...string) Client {
		return closedAgo(time.Minute, "Stale Connection", billing(subjects...))
	}
	unlisted := billing("prices")
	unlisted.NumSubs = 5000
	old, foreign := subscriberTo("audit", "orders"), subscriberTo("pod-2", "orders")
	old.Start, foreign.Account = noon.Add(-time.Hour), "OTHER"
	tool := closedAgo(time.Second, "Client Closed", subscriberTo("tool", "orders"))
	tool.Start = noon.Add(-10 * time.Second)
	oldEnded := closedAgo(20*time.Second, "Client Closed", old)
	for _, tc := range []struct {
		name    string
		clients []Client
		want    Level
		back    int
	}{
		{"a publisher has its name", []Client{stale("orders"), billing()}, Critical, 0},
		{"one of two subjects", []Client{stale("orders", "prices"), billing("orders")}, Critical, 0},
		{"all subjects", []Client{stale("orders", "prices"), billing("prices", "orders")}, Note, 1},
		{"a new name", []Client{stale("orders"), subscriberTo("pod-2", "orders")}, Note, 1},
		{"a new name with one of two subjects", []Client{stale("orders", "prices"), subscriberTo("pod-2", "orders")}, Critical, 0},
		{"a second subscriber", []Client{stale("orders"), old}, Critical, 0},
		{"a second subscriber restarts", []Client{stale("orders"), oldEnded, subscriberTo("audit", "orders")}, Critical, 0},
		{"another account", []Client{stale("orders"), foreign}, Critical, 0},
		{"a tool has run", []Client{stale("orders"), tool}, Critical, 0},
		{"another lost subscriber is back", []Client{stale("orders"),
			closedAgo(time.Minute+time.Second, "Stale Connection", old), subscriberTo("audit", "orders")}, Critical, 1},
		{"a new inbox", []Client{stale("orders", "_INBOX.a.*"), billing("orders", "_INBOX.b.*")}, Note, 1},
		{"a custom inbox", []Client{stale("orders", "app.jR3vK8wQ1xZp5LmN7aB2cD.*"), billing("orders")}, Note, 1},
		{"a long word", []Client{stale("orders", "orderCreatedByCustomer"), billing("orders")}, Critical, 0},
		{"a successor with unlisted subjects", []Client{stale("orders"), unlisted}, Note, 1},
		{"a stream's reader", []Client{stale("_INBOX.a")}, Warning, 0},
		{"a new name in its queue group", []Client{inGroup("billing", stale("orders")), inGroup("billing", subscriberTo("pod-2", "orders"))}, Note, 1},
		{"another queue group", []Client{inGroup("billing", stale("orders")), inGroup("shipping", subscriberTo("pod-2", "orders"))}, Critical, 0},
		{"a subscriber outside its queue group", []Client{inGroup("billing", stale("orders")), subscriberTo("tool", "orders")}, Critical, 0},
		{"one of two queue groups", []Client{inGroup("billing", stale("orders", "orders")), subscriberTo("tool", "orders")}, Critical, 0},
		{"a new name with a further group", []Client{inGroup("billing", stale("orders")), inGroup("billing", subscriberTo("pod-2", "orders", "orders"))}, Note, 1},
		{"a restart with a new queue group", []Client{inGroup("run-1", stale("orders")), inGroup("run-2", billing("orders"))}, Note, 1},
		{"a killed requester", []Client{closedAgo(time.Minute, "Read Error", billing("_INBOX.a.*"))}, Note, 0},
		{"a restart with a new ID", []Client{closedAgo(time.Minute, "Read Error", billing("orders", "node.1")), billing("orders", "node.2")}, Note, 1},
		{"a publisher", []Client{stale()}, Note, 0},
		{"a refused login", []Client{closedAgo(time.Minute, "Authentication Failure", billing("orders"))}, Warning, 0},
		{"long ago", []Client{closedAgo(2*maxDisconnectAge, "Stale Connection", billing("orders"))}, Note, 0},
	} {
		o := overviewOf(tc.clients...)
		isNamed := len(o.Findings) == 1 && strings.HasPrefix(o.Findings[0].Text, "billing disconnected")
		if o.Status != tc.want || isNamed != (tc.want > Note) || o.Losses[0].Level != tc.want || o.Losses[0].Back != tc.back {
			t.Errorf("%s: %s, %+v, %+v", tc.name, o.Summary, o.Findings, o.Losses)
		}
	}
}

// lasting returns c as a connection that began and ended that long before noon.
func lasting(from, to time.Duration, reason string, c Client) Client {
	c = closedAgo(to, reason, c)
	c.Start, c.Active = noon.Add(-from), *c.Stop
	return c
}

func TestReturnMustLastAMinute(t *testing.T) {
	const s, ended = time.Second, "Client Closed"
	billing, pod := subscriberTo("billing", "orders"), subscriberTo("pod-2", "orders")
	stale, drained := closedAgo(300*s, "Stale Connection", billing), subscriberTo("billing")
	publisher := subscriberTo("billing")
	publisher.InMsgs = 1
	for _, tc := range []struct {
		name        string
		clients     []Client
		want        Level
		back, brief int
	}{
		{"a tool with its name", []Client{stale, lasting(200*s, 195*s, ended, billing)}, Critical, 0, 1},
		{"the tool runs twice", []Client{stale, lasting(200*s, 195*s, ended, billing), lasting(100*s, 95*s, ended, billing)}, Critical, 0, 1},
		{"the tool is killed, and runs again", []Client{stale, lasting(200*s, 195*s, "Read Error", billing), lasting(100*s, 95*s, ended, billing)}, Critical, 0, 1},
		{"the tool, and then a new pod", []Client{stale, lasting(200*s, 195*s, ended, billing), pod}, Note, 1, 0},
		{"it returns, and ends", []Client{stale, lasting(200*s, 100*s, ended, billing)}, Note, 1, 0},
		{"it returns, and a tool runs", []Client{stale, lasting(200*s, 100*s, ended, billing), lasting(50*s, 45*s, ended, billing)}, Note, 1, 0},
		{"it returns, and drains", []Client{stale, lasting(200*s, 100*s, ended, drained)}, Note, 1, 0},
		{"a publisher with its name ends", []Client{stale, lasting(200*s, 100*s, ended, publisher)}, Critical, 0, 0},
		{"a new pod ends", []Client{stale, lasting(200*s, 100*s, ended, pod)}, Note, 1, 0},
		{"a stream's reader returns, and ends", []Client{closedAgo(300*s, "Stale Connection", subscriberTo("billing", "_INBOX.a")),
			lasting(200*s, 100*s, ended, subscriberTo("billing", "_INBOX.b"))}, Note, 1, 0},
		{"a batch job's next run", []Client{lasting(300*s, 295*s, "Read Error", billing), lasting(200*s, 195*s, ended, billing)}, Note, 1, 0},
		{"a new copy starts first", []Client{lasting(300*s, 2*s, "Read Error", billing), pod}, Note, 1, 0},
		{"a copy has started with it", []Client{lasting(10*s, 2*s, "Read Error", billing), billing}, Warning, 0, 0},
	} {
		o := overviewOf(tc.clients...)
		if l := o.Losses[0]; o.Status != tc.want || l.Back != tc.back || l.Brief != tc.brief {
			t.Errorf("%s: %+v, %+v", tc.name, o.Findings, o.Losses)
		}
		r := Diagnose("orders", "", SnapshotOf(Server{ID: "S", Now: noon, Vigil: true, Clients: tc.clients}), nil)
		if text := r.Text(); tc.brief > 0 && !strings.Contains(text, "returned for less than a minute: stale") {
			t.Errorf("%s:\n%s", tc.name, text)
		}
	}
}

func TestOtherProgramThatDrainsIsNoReturn(t *testing.T) {
	const s, ended = time.Second, "Client Closed"
	for name, tc := range map[string]struct {
		name     string
		from, to time.Duration
	}{
		"an unnamed job on its machine": {"", 200 * s, 100 * s},
		"a copy that has ended before":  {"billing", 500 * s, 310 * s},
	} {
		lost := lasting(600*s, 300*s, "Slow Consumer (Pending Bytes)", subscriberTo(tc.name, "orders"))
		lost.OutMsgs = 1 // so nats-server hides its last sign of life
		other := lasting(tc.from, tc.to, ended, subscriberTo(tc.name))
		lost.CID, other.CID = 1, 2
		o := NewSurvey(SnapshotOf(Server{ID: "S", Now: noon, Clients: []Client{lost, other}}), nil).Overview("", 1)
		if o.Status != Critical || o.Losses[0].Back != 0 {
			t.Errorf("%s: %s, %+v", name, o.Summary, o.Losses)
		}
	}
}

func TestSearchFindsALostClient(t *testing.T) {
	var clients []Client
	for i := range 5 * maxLosses {
		c := closedAgo(time.Duration(i/4)*time.Minute, "Stale Connection", subscriberTo("billing", "a", "b", "c", "d", "e", "f", "g", "h", fmt.Sprintf("orders.%d.*", i)))
		c.CID, c.Port = uint64(i+1), 5000+i
		clients = append(clients, c)
	}
	clients = append(clients, Client{CID: 1000, NumSubs: 5000})
	survey := NewSurvey(SnapshotOf(Server{ID: "S", Now: noon, Vigil: true, Clients: clients}), nil)
	for _, search := range []string{"orders.99.*", "orders.99.new", ":5099"} {
		o := survey.Overview(search, 1)
		c := o.Losses[0].Connections[0]
		showsSubject := c.Subjects[0].Subject == "orders.99.*" || search == ":5099"
		if o.MatchingLost != 1 || c.Address != "10.0.0.1:5099" || !showsSubject || !strings.Contains(fmt.Sprint(o.Unseen), "some subscriptions of 1 client") {
			t.Errorf("%s: %d match, the first is %+v, not seen: %q", search, o.MatchingLost, c, o.Unseen)
		}
	}
}

func TestUnseenStreamsLeaveALossCertain(t *testing.T) {
	s := SnapshotOf(Server{ID: "S", Now: noon, Vigil: true, Clients: []Client{closedAgo(time.Minute, "Stale Connection", subscriberTo("billing", "orders"))}})
	s.Account = globalAccount
	s.AskStreams(t.Context(), func(context.Context, Message) ([][]byte, error) { return nil, errors.New("forbidden") }, Home{}, "")
	if o := NewSurvey(s, nil).Overview("", 1); o.Status != Critical || !strings.Contains(fmt.Sprint(o.Unseen), "(forbidden)") {
		t.Errorf("%+v, not seen: %q", o.Findings, o.Unseen)
	}
	if a := NewSearchResult("invoices", s.CopyForSearches(), nil); a.Status != Unknown { // a stream may store them
		t.Error(a.Text())
	}
}

func TestCutListOfClosedConnections(t *testing.T) {
	for ago, want := range map[time.Duration]int{time.Minute: 1, maxDisconnectAge: 0} {
		clients := slices.Repeat([]Client{closedAgo(ago, "Client Closed", subscriberTo(Name))}, closedListSize)
		if o := overviewOf(clients...); strings.Count(fmt.Sprint(o.Unseen), "is cut") != want {
			t.Errorf("closed %v ago: not seen: %q", ago, o.Unseen)
		}
	}
}

// The broker must list all subscriptions of a replacement that has a new name.
func TestUnlistedSuccessorWithNewName(t *testing.T) {
	pod := subscriberTo("pod-2", "prices")
	pod.CID, pod.NumSubs = 2, 100
	lost := closedAgo(time.Minute, "Stale Connection", subscriberTo("pod-1", "orders"))
	s := SnapshotOf(Server{ID: "S", Now: noon, Vigil: true, Clients: []Client{lost, pod}})
	if got := s.Unlisted(); len(got) != 1 || len(NewSurvey(s, nil).faults) != 1 {
		t.Errorf("%d unlisted successors, faults: %+v", len(got), NewSurvey(s, nil).faults)
	}
}

// Later losses without a fault displace neither the entry of a lost subscriber nor its name.
func TestLossesAreSortedAndCounted(t *testing.T) {
	long := strings.Repeat("x", 2*maxName)
	clients := []Client{
		closedAgo(time.Hour, "Stale Connection", subscriberTo(long+"1", "orders")),
		closedAgo(time.Hour, "Stale Connection", subscriberTo(long+"2", "orders")),
	}
	for i := range maxLossNames {
		clients = append(clients, closedAgo(time.Hour-time.Second, "Stale Connection", subscriberTo(fmt.Sprint("shop", i))))
	}
	for i := range maxLosses + 4 {
		clients = append(clients, closedAgo(time.Duration(i)*time.Minute, "Read Error", subscriberTo("tool")))
	}
	o := overviewOf(clients...)
	if l := o.Losses[0]; l.Names[0] != long+"1" || l.Names[1] != long+"2" || l.Clients != 2+maxLossNames || o.MoreLosses != 5 {
		t.Errorf("%+v, and %d more", l, o.MoreLosses)
	}
	if len(o.Findings) != 2 || !strings.HasPrefix(o.Findings[1].Text, long+"2 ") {
		t.Errorf("%+v", o.Findings)
	}
}
