//go:build slow

package bench

import (
	"os"
	"testing"

	"vigil/cmd/vigil-lab/internal/bench/client"
	"vigil/internal/lab"
	"vigil/internal/testenv"
)

// TestStored runs scenarios with streams on both brokers. Afterwards no files may be left.
func TestStored(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	dir := t.TempDir()
	b := Bench{
		Contenders: []Contender{keeper(lab.Vigil), keeper(lab.NATSServer), using(client.Vigil), using(client.NATSWithIDs)},
		Scenarios:  choose(t, "stored-64", "replay", "client-store", "client-store-nats"),
		Rounds:     1, Quick: true, StoreDir: dir,
	}
	results, err := b.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := Failure(results); err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		if r.PerSecond == nil || r.PerSecond.Median <= 0 {
			t.Errorf("%s on %s: %+v", r.Scenario.Name, r.Broker, r)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestSequenceIn(t *testing.T) {
	for line, want := range map[string]int64{
		"MSG bench.stored 1 $JS.ACK.BENCH.replay.1.42.7.1700000000000000000.9": 42,
		"MSG bench.inbox.1 1": 0,
		"MSG a 1 $JS.ACK.x":   0,
	} {
		if got := sequenceIn([]byte(line)); got != want {
			t.Errorf("%s: %d, want %d", line, got, want)
		}
	}
}
