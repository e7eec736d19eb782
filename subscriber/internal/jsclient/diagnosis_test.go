package jsclient

import (
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// idleLook has a consumer of the subject a that has delivered all its 5 messages.
func idleLook() Look {
	return Look{
		HasLoop: true, HasCounts: true,
		Stream: &jsapi.Stream{
			Config: jsapi.StreamConfig{Name: "S", Subjects: []string{"a", "b"}},
			State:  jsapi.StreamState{Messages: 10, FirstSeq: 1, LastSeq: 10, Subjects: map[string]uint64{"a": 5}},
		},
		Consumer: &jsapi.Consumer{
			Name: "d", Delivered: jsapi.Position{Consumer: 5, Stream: 10},
			Config: jsapi.ConsumerConfig{Filter: "a", AckPolicy: jsapi.AckExplicit, ReplayPolicy: jsapi.ReplayInstant, MaxAckPending: 3},
		},
	}
}

func TestDiagnosis(t *testing.T) {
	type change = func(*Look)
	all := func(changes ...change) change {
		return func(l *Look) {
			for _, c := range changes {
				c(l)
			}
		}
	}
	same := all()
	storeOther := func(l *Look) { l.Stream.State.Messages++; l.Stream.State.LastSeq++ }
	store := all(storeOther, func(l *Look) { l.Stream.State.Subjects["a"]++ })
	repeat := func(l *Look) { l.Consumer.Delivered.Consumer++ }
	deliver := all(repeat, func(l *Look) { l.Consumer.Delivered.Stream++ })
	pending := func(l *Look) { l.Consumer.NumPending = 1 }
	full := all(pending, func(l *Look) { l.Consumer.Unacked = 9 })
	busy := func(l *Look) { l.HasWork = true }
	inProgress := func(l *Look) { l.Consumer.Delivered.Active = time.Unix(7, 0) }
	holds := func(s string) change { return func(l *Look) { l.Stream.Config.Subjects = []string{s} } }
	transform := func(s string) change {
		return func(l *Look) { l.Stream.Config.Transform = &jsapi.Transform{Source: s} }
	}
	rename := func(from, to string) change {
		return func(l *Look) { l.Stream.Config.Transform = &jsapi.Transform{Source: from, Dest: to} }
	}
	mirror := func(filter string) change {
		return func(l *Look) { l.Stream.Config = jsapi.StreamConfig{Name: "S", Mirror: &jsapi.Source{Filter: filter}} }
	}
	seal := func(l *Look) { l.Stream.Config.Sealed = true }
	origin := func(silence time.Duration) change {
		return func(l *Look) {
			l.Stream.Config = jsapi.StreamConfig{Mirror: new(jsapi.Source)}
			l.Stream.Mirror = &jsapi.Origin{Name: "O", Active: silence}
		}
	}
	for _, tc := range []struct {
		name, stream string
		looks        []change // each adds to the earlier ones
		want         string   // a part of the last verdict
	}{
		{"idle", "", []change{same, same, same}, "healthy"},
		{"subject gone", "", []change{holds("b")}, "refusal: stream S holds only b"},
		{"subject gone from a named stream", "S", []change{holds("b")}, "stalled: stream S holds only b"},
		{"transform", "", []change{transform("")}, "refusal: stream S changes"},
		{"transform of another subject", "", []change{transform("b")}, "healthy"},
		{"subject renamed", "S", []change{rename("a", "c")}, "stalled: after its filters and transforms, stream S stores only b, c;"},
		{"subject renamed in a sealed stream", "S", []change{all(rename("a", "c"), seal)}, "healthy"},
		{"renamed to the subject", "S", []change{all(holds("b"), rename("b", "a"))}, "healthy"},
		{"mirror of another subject", "S", []change{mirror("b")}, "stream S stores only b;"},
		{"mirror of the subject", "S", []change{mirror("a")}, "healthy"},
		{"filter", "", []change{func(l *Look) { l.Consumer.Config.Filter = "b" }}, jsapi.RepeatWarning},
		{"origin silent once", "S", []change{origin(time.Minute)}, "suspect"},
		{"origin back", "S", []change{origin(time.Minute), origin(time.Second)}, "healthy"},
		{"origin lost", "S", []change{origin(4 * time.Second), origin(11 * time.Second)}, "its source O"},
		{"origin not reached yet", "S", []change{origin(-1)}, "suspect"},
		{"origin reached late", "S", []change{origin(-1), origin(0)}, "healthy"},
		{"origin never reached", "S", []change{origin(-1), same}, "its source O"},
		{"paused", "", []change{func(l *Look) { l.Consumer.Paused = true }}, "stalled: consumer d is paused"},
		{"full once", "", []change{full}, "suspect"},
		{"full twice", "", []change{full, same}, "max_ack_pending of 3"},
		{"full of repeats", "", []change{full, all(repeat, inProgress, busy)}, "max_ack_pending of 3"},
		{"full across an outage", "", []change{full, func(l *Look) { l.Generation++ }}, "suspect"},
		{"full of short jobs", "", []change{full, deliver}, "healthy"},
		{"full of our long jobs", "", []change{full, busy}, "healthy"},
		{"full of a sibling's long jobs", "", []change{full, inProgress}, "healthy"},
		{"full of repeats that succeed", "", []change{full, all(repeat, func(l *Look) { l.Consumer.Unacked-- })}, "healthy"},
		{"no loop", "", []change{all(pending, func(l *Look) { l.HasLoop = false }), same}, "run a loop"},
		{"rare subject", "", []change{storeOther, storeOther, storeOther}, "healthy"},
		{"message on its way", "", []change{same, store, all(deliver, storeOther), same}, "healthy"},
		{"stream's leader writes late", "", []change{deliver, all(store, storeOther), same}, "healthy"},
		{"all handlers busy", "", []change{all(busy, pending), store, store}, "healthy"},
		{"stuck", "", []change{same, store, same, same}, "has stopped at sequence 10"},
		{"stuck after a delivery", "", []change{same, all(store, deliver, store), same}, "has stopped"},
		{"stuck reader of all subjects", "", []change{holds("a"), storeOther, same}, "has stopped"},
		{"stuck and repaired", "", []change{same, store, same, deliver}, "healthy"},
	} {
		var d Diagnosis
		var v Verdict
		for i := range tc.looks {
			look := idleLook()
			all(tc.looks[:i+1]...)(&look)
			v = d.Judge(&Source{Subject: "a", Stream: tc.stream, Durable: "d"}, look)
		}
		if got := describe(v); !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func describe(v Verdict) string {
	switch {
	case v.IsSuspect:
		return "suspect"
	case v.IsRefusal:
		return "refusal: " + v.Err.Error()
	case v.Err != nil:
		return "stalled: " + v.Err.Error()
	}
	return "healthy"
}

func TestJudgeStray(t *testing.T) {
	for _, tc := range []struct {
		filter, retention string
		deleted           []uint64
		want              StrayAction
	}{
		{"", "limits", nil, RestartStray},
		{"*", jsapi.WorkQueue, nil, RestartStray},
		{"a", "limits", nil, AckStray},
		{"a", jsapi.WorkQueue, nil, ReportStray},
		{"a", jsapi.Interest, []uint64{3}, ReportStray},
		{"a", jsapi.WorkQueue, []uint64{4}, AckStray},
	} {
		l := idleLook()
		l.Consumer.Config.Filter = tc.filter
		l.Stream.Config.Retention = tc.retention
		l.Stream.State.Deleted = tc.deleted
		if got := JudgeStray("b", 4, l.Stream, l.Consumer); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}
