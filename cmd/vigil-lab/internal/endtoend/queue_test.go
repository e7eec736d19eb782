//go:build slow

package endtoend_test

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// lossKeys are the keys of each object from `vigil-lab queue --json`, which must not change.
var lossKeys = []string{
	"broker", "computed_lost", "computed_ms", "last_lost_ms", "lost", "members", "mode", "per_s",
	"still_losing", "taken", "twice", "window_s",
}

// The host of a member of a queue group vanishes. nats-server sends it its share of the messages as long as the test
// runs, Vigil only until it suspects the member.
func TestQueueMemberVanishes(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	p := rig.StartProgram(t, nil, "vigil-lab", "queue", "--json", "--length", "15s")
	if status := p.Status(t); status != 0 {
		t.Fatalf("exit status %d", status)
	}
	lines := p.Out.Lines()
	if len(lines) != len(lab.Brokers()) {
		t.Fatalf("%d lines, want one for each broker:\n%s", len(lines), &p.Out)
	}
	losses := make([]experiments.Loss, len(lines))
	for k, line := range lines {
		var keys map[string]any
		testenv.Must(t, json.Unmarshal([]byte(line), &keys))
		if got := slices.Sorted(maps.Keys(keys)); !slices.Equal(got, lossKeys) {
			t.Errorf("keys %v, want %v", got, lossKeys)
		}
		testenv.Must(t, json.Unmarshal([]byte(line), &losses[k]))
	}
	vigil, nats := losses[0], losses[1]
	// Vigil may lose none: if a PING was due just then, it suspects the member after about 10 messages to the group.
	if vigil.Broker != lab.Vigil || vigil.Taken < 300 || vigil.StillLosing || vigil.Twice != 0 || vigil.Mode != fault.PacketsDropped {
		t.Errorf("vigil: %+v", vigil)
	}
	// Its share is 75 messages. Fewer than 35 are practically impossible by chance.
	if nats.Broker != lab.NATSServer || !nats.StillLosing || nats.Twice != 0 || nats.Lost < 35 || nats.ComputedMS == nil {
		t.Errorf("nats-server: %+v", nats)
	}
	if vigil.Lost >= nats.Lost {
		t.Errorf("vigil lost %d, nats-server %d", vigil.Lost, nats.Lost)
	}
}
