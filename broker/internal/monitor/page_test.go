package monitor

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/service"
	"vigil/internal/doctor"
)

// brokenStore is a Source whose streams give no report.
type brokenStore struct{ patient }

func (brokenStore) Streams(service.StreamQuery) *service.StreamReport { return nil }

func TestPageShowsABrokenStore(t *testing.T) {
	m := &Monitor{source: brokenStore{patient{streams: "broken", down: true}}}
	var server doctor.Server
	m.addStreams(&server)
	if !slices.Equal(server.StreamProblems, []string{"broken"}) {
		t.Errorf("problems: %q", server.StreamProblems)
	}
}

// oneAccount is a Source with the streams of one account.
type oneAccount struct {
	patient
	report service.AccountReport
}

func (a oneAccount) Streams(service.StreamQuery) *service.StreamReport {
	return &service.StreamReport{Accounts: []service.AccountReport{a.report}}
}

func TestPageGetsTheFaultsOfStreams(t *testing.T) {
	failing := service.SourceInfo{Name: "O", Error: errors.New("stream not found")}
	for want, stream := range map[string]service.StreamDetail{
		"max_msgs":               {State: service.StreamState{Messages: 5}, Capacity: service.CapacitySettings{Discard: "new", MaxMessages: 5}},
		"streams of its account": {Capacity: service.CapacitySettings{Storage: "memory"}},
		"from stream O":          {Mirror: &failing},
		"stream not found":       {Sources: []service.SourceInfo{{Name: "A"}, failing}},
	} {
		account := service.AccountReport{Memory: 100, ReservedMemory: 100, Streams: []service.StreamDetail{stream}}
		m := &Monitor{source: oneAccount{report: account}}
		var server doctor.Server
		m.addStreams(&server)
		o := doctor.NewSurvey(doctor.SnapshotOf(server), nil).Overview("", 1)
		if len(o.Findings) != 1 || !strings.Contains(o.Findings[0].Text, want) {
			t.Errorf("want %q in %+v", want, o.Findings)
		}
	}
}

func TestPageCompletesSubscriptionsUpToALimit(t *testing.T) {
	clients := []*doctor.Client{{NumSubs: maxCompleted + 1}}
	for i := range extraSubs/maxCompleted + 1 {
		clients = append(clients, &doctor.Client{CID: uint64(i + 1), NumSubs: maxCompleted})
	}
	var conns []*Conn
	for _, c := range clients {
		conns = append(conns, &Conn{CID: c.CID, NumSubs: uint32(c.NumSubs), SomeSubs: func(limit int) []Sub { return make([]Sub, limit) }})
	}
	completeSubs(clients, conns)
	for i, c := range clients {
		if fits := i > 0 && i < len(clients)-1; fits != (len(c.Subs) == c.NumSubs) {
			t.Errorf("client %d has %d of %d subscriptions", i, len(c.Subs), c.NumSubs)
		}
	}
}
