package subscriber

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

func TestCheckSchedule(t *testing.T) {
	for _, tc := range []struct {
		name          string
		busyUntil     int // all times are in seconds
		interval      time.Duration
		isSuspect     bool
		looks, others []int
	}{
		{"idle at one server", 0, idleInterval(false, false), false, []int{20, 40}, nil},
		{"suspect", 0, 0, true, []int{20, 27, 47}, nil},
		{"busy in a cluster", 50, idleInterval(true, true), false, []int{20, 40}, nil},
		{"idle in a cluster", 0, idleInterval(true, false), false, []int{20, 40}, []int{10, 30}},
		{"messages stop in a cluster", 22, idleInterval(true, false), false, []int{20, 40}, []int{25, 32}},
		{"messages stop at a replica", 22, idleInterval(true, true), false, []int{20, 40}, []int{25, 27, 32, 37, 45}},
	} {
		s := checkSchedule{lookAt: time.Unix(20, 0), idleSince: time.Unix(0, 0)}
		got := make(map[checkKind][]int)
		for second := range 50 {
			now := time.Unix(int64(second), 0)
			kind := s.take(min(second, tc.busyUntil), tc.interval, false, now)
			got[kind] = append(got[kind], second)
			if kind == fullLook {
				s.endLook(tc.isSuspect, now)
			}
		}
		if !slices.Equal(got[fullLook], tc.looks) || !slices.Equal(got[streamOnly], tc.others) {
			t.Errorf("%s: looks at %v, other checks at %v", tc.name, got[fullLook], got[streamOnly])
		}
	}
}

func TestReplicaWatch(t *testing.T) {
	for _, tc := range []struct {
		name                string
		watch               replicaWatch
		heartbeats          []uint64 // one in a second
		isStuck, isReported bool
	}{
		{"no replicas", replicaWatch{}, []uint64{5, 5, 5}, false, false},
		{"rare subject", replicaWatch{end: 9}, []uint64{5, 9, 9, 9}, false, false},
		{"replica catches up", replicaWatch{end: 9}, []uint64{5, 6, 7, 7}, false, false},
		{"stuck", replicaWatch{end: 9}, []uint64{5, 5, 5}, true, false},
		{"always stuck", replicaWatch{end: 9, stuck: maxStuckConsumers}, []uint64{5, 5, 5}, false, true},
		{"repaired", replicaWatch{end: 9, stuck: maxStuckConsumers}, []uint64{9}, false, false},
	} {
		isStuck := false
		for second, position := range tc.heartbeats {
			isStuck = tc.watch.handleHeartbeat(position, time.Unix(int64(second), 0))
		}
		if err := tc.watch.err(); isStuck != tc.isStuck || (err != nil) != tc.isReported {
			t.Errorf("%s: stuck: %v, error: %v", tc.name, isStuck, err)
		}
	}
}

func TestStuckReplicaIsLeftAgainAtOnce(t *testing.T) {
	stream := &jsapi.Stream{Config: jsapi.StreamConfig{Replicas: 3}, State: jsapi.StreamState{Messages: 9, LastSeq: 9}}
	for server, want := range map[string]bool{"n1": true, "n2": false, "": false} {
		var w replicaWatch
		w.consumerStarted(stream, &jsapi.Consumer{Cluster: &jsapi.Cluster{Leader: "n1"}})
		w.handleHeartbeat(5, time.Unix(0, 0))
		w.handleHeartbeat(5, time.Unix(2, 0))
		got := w.consumerStarted(stream, &jsapi.Consumer{Cluster: &jsapi.Cluster{Leader: server}})
		if got != want {
			t.Errorf("at %q: got %v", server, got)
		}
	}
}
