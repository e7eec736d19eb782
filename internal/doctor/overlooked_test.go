package doctor

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

var checkTime = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

func TestUnackedBacklog(t *testing.T) {
	for name, tc := range map[string]struct {
		ackWait    time.Duration
		backoff    []time.Duration
		received   int64 // by a connected client
		want       Level
		hasFinding bool
	}{
		"no reader":    {ackWait: time.Second, want: Warning, hasFinding: true},
		"long job":     {ackWait: time.Second, received: 1, hasFinding: true},
		"dead Durable": {ackWait: jsapi.DurableAckWait, received: 1, want: Warning, hasFinding: true},
		"in time":      {ackWait: time.Hour},
		"backoff":      {ackWait: time.Second, backoff: []time.Duration{time.Second, time.Hour}},
	} {
		c := Consumer{Name: "billing", Unacked: 3, Delivered: jsapi.Position{Active: checkTime.Add(-time.Minute)}}
		c.Config.AckWait, c.Config.Backoff, c.Config.MaxAckPending = tc.ackWait, tc.backoff, jsapi.MaxPrefetch
		c.Config.Filter = "jobs"
		stream := Stream{Account: globalAccount, Consumers: []Consumer{c}}
		stream.Config.Name, stream.Config.Subjects = "JOBS", []string{"jobs"}
		s := SnapshotOf(Server{Now: checkTime, Clients: []Client{{OutMsgs: tc.received}}, Streams: []Stream{stream}})
		r := Diagnose("jobs", "", s, nil)
		if r.Status != tc.want || strings.Contains(r.Text(), "3 unacknowledged") != tc.hasFinding {
			t.Errorf("%s:\n%s", name, r.Text())
		}
	}
}

func TestRefusedSubscriber(t *testing.T) {
	stop := checkTime.Add(-time.Minute)
	for name, tc := range map[string]struct {
		name, queue string
		otherStart  time.Time
		hasGap      bool
		want        Level
	}{
		"gone":           {name: "billing", want: Warning},
		"telnet":         {},
		"queue group":    {name: "billing", queue: "q"},
		"successor":      {name: "billing", otherStart: checkTime},
		"unseen servers": {name: "billing", hasGap: true, want: Unknown},
	} {
		subs := []Subscription{{Subject: "jobs", Queue: tc.queue}}
		s := SnapshotOf(Server{Now: checkTime, Clients: []Client{
			{CID: 1, Name: tc.name, Subs: subs, Stop: &stop, Reason: "Authentication Failure"},
			{CID: 2, Name: "audit", Subs: subs, Start: tc.otherStart},
		}})
		if tc.hasGap {
			s.addGap("a server", tryAgain)
		}
		if r := Diagnose("jobs", "", s, nil); r.Status != tc.want || !strings.Contains(r.Text(), "no longer accepts its login") {
			t.Errorf("%s:\n%s", name, r.Text())
		}
	}
}

func TestUnlistedDisconnects(t *testing.T) {
	for _, isVigil := range []bool{false, true} {
		s := SnapshotOf(Server{Vigil: isVigil})
		s.OwnAccountOnly, s.Account = true, globalAccount
		r := Diagnose("jobs", "", s, nil)
		if text := r.Text(); strings.Contains(text, "not seen: subscribers that have disconnected") == isVigil {
			t.Errorf("Vigil's broker: %v:\n%s", isVigil, text)
		}
	}
}

func TestTokenIsHidden(t *testing.T) {
	const token = "s3cret"
	for _, user := range []*User{nil, {Name: token, Account: globalAccount}} {
		s := SnapshotOf(Server{Clients: []Client{{Name: Name, User: token}, {User: token, Subs: []Subscription{{Subject: "jobs"}}}}})
		s.SetUser(user)
		s.Refused = "Permissions Violation"
		s.HideTokens([]string{"", token})
		text, err := json.Marshal(Diagnose("jobs", "", s, nil))
		if err != nil || strings.Contains(string(text), token) || !strings.Contains(string(text), "[REDACTED]") {
			t.Errorf("%s, %v", text, err)
		}
	}
}
