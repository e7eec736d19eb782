package move

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// parseStream returns the stream with these keys in its configuration.
func parseStream(t *testing.T, config string) (s *Stream) {
	t.Helper()
	if err := json.Unmarshal([]byte(`{"created":"2026-01-02T03:04:05Z","config":{`+config+`}}`), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// checkMoveError checks that err contains want, or is nil if want is "".
func checkMoveError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: error %v, want %q", what, err, want)
	}
}

// The metadata of a move. A later version must continue a move that this one has begun.
const (
	closedOrigin = `"metadata":{"vigil.move.config":"{}"}`
	ownTarget    = `"metadata":{"vigil.move.origin":"2026-01-02T03:04:05Z"}`
)

func TestMovePhases(t *testing.T) {
	streams := map[string]*Stream{
		"open": parseStream(t, ""), "closed": parseStream(t, closedOrigin), "sealed": parseStream(t, closedOrigin+`,"sealed":true`),
		"mirror": parseStream(t, ownTarget+`,"mirror":{}`), "switched": parseStream(t, ownTarget),
		"bound":           parseStream(t, `"metadata":{"vigil.move.config":"{}","vigil.move.target":"2026-01-02T03:04:05Z"}`),
		"bound elsewhere": parseStream(t, `"sealed":true,"metadata":{"vigil.move.config":"{}","vigil.move.target":"2025-01-01T00:00:00Z"}`),
		"foreign":         parseStream(t, `"mirror":{},"metadata":{"vigil.move.origin":"2025-01-01T00:00:00Z"}`),
	}
	for _, tc := range []struct {
		origin, target string
		want           Phase
		err            string
	}{
		{"open", "none", NotStarted, ""},
		{"open", "mirror", Copying, ""},
		{"closed", "mirror", Switching, ""},
		{"closed", "switched", Switched, ""},
		{"sealed", "switched", Done, ""},
		{"sealed", "foreign", 0, "check --to"},
		{"none", "switched", Done, ""},
		{"bound", "open", Switched, ""},
		{"bound elsewhere", "open", 0, "check --to"},
		{"closed", "open", 0, "check --to"},
		{"none", "open", Done, ""},
		{"none", "mirror", 0, "only copy"},
		{"none", "none", 0, "no such stream"},
		{"open", "foreign", 0, "another stream"},
		{"open", "open", 0, "another stream"},
		{"open", "switched", 0, "stores its messages, too"},
		{"closed", "none", 0, "check --to"},
		{"sealed", "none", 0, "check --to"},
	} {
		got, err := PhaseOf(streams[tc.origin], streams[tc.target])
		checkMoveError(t, tc.origin+" and "+tc.target, err, tc.err)
		if got != tc.want {
			t.Errorf("%s and %s: phase %d, want %d", tc.origin, tc.target, got, tc.want)
		}
	}
}

func TestMoveRefusals(t *testing.T) {
	for config, want := range map[string]string{
		`"retention":"limits"`: "", `"retention":"workqueue"`: "work queue", `"retention":"interest"`: "retention to limits",
		`"mirror":{}`: "mirror or sources", `"sources":[{}]`: "mirror or sources", `"sealed":true`: "sealed", `"no_ack":true`: "no_ack",
		`"allow_msg_counter":true`: "allow_msg_counter", `"allow_msg_schedules":true`: "allow_msg_schedules",
	} {
		checkMoveError(t, config, CheckMovable(&parseStream(t, config).Config), want)
	}
	for _, tc := range []struct {
		broker, cluster string
		level           int
		want            string
	}{
		{"vigil", "hub", 4, ""}, {"vigil", "", 4, ""}, {"", "", 4, "no JetStream domain"},
		{"hub", "hub", 4, "same JetStream domain"}, {"vigil", "hub", 2, "upgrade"},
	} {
		cluster := Account{Domain: tc.cluster}
		cluster.API.Level = tc.level
		checkMoveError(t, tc.broker+" to "+tc.cluster, CheckAccounts(Account{Domain: tc.broker}, cluster), tc.want)
	}
}

func TestMoveCompares(t *testing.T) {
	state := func(first, last, messages uint64) jsapi.StreamState {
		return jsapi.StreamState{FirstSeq: first, LastSeq: last, Messages: messages}
	}
	const expiring = closedOrigin + `,"max_age":1000000000`
	for _, tc := range []struct {
		name, config   string
		origin, mirror jsapi.StreamState
		newest         uint64
		want           string
	}{
		{"equal", closedOrigin, state(1, 9, 9), state(1, 9, 9), 9, ""},
		{"not closed", "", state(1, 9, 9), state(1, 9, 9), 9, "subjects again"},
		{"incomplete", closedOrigin, state(5, 9, 5), state(4, 8, 5), 9, "sequence 8 of 9"},
		{"ahead", closedOrigin, state(5, 9, 5), state(6, 10, 5), 9, "differ"},
		{"last one deleted", closedOrigin, state(1, 9, 8), state(1, 8, 8), 8, ""},
		{"skipped", closedOrigin, state(1, 9, 9), state(1, 9, 8), 9, "differ"},
		{"purged", closedOrigin, state(5, 9, 5), state(1, 9, 9), 9, "differ"},
		{"expired in the broker", expiring, state(5, 9, 5), state(1, 9, 9), 9, ""},
		{"expired in the cluster", expiring, state(1, 9, 9), state(5, 9, 5), 9, ""},
		{"purged in the cluster", expiring + "000", state(1, 9, 9), state(5, 9, 5), 9, "differ"},
		{"emptied in the cluster", expiring + "000", state(1, 9, 9), state(10, 9, 0), 9, "differ"},
		{"expired and skipped", expiring, state(1, 9, 9), state(5, 9, 4), 9, "differ"},
	} {
		origin := parseStream(t, tc.config)
		origin.State = tc.origin
		err := Compare(origin, tc.newest, tc.mirror)
		checkMoveError(t, tc.name, err, tc.want)
		if errors.Is(err, ErrCounts) != (tc.want == "differ") {
			t.Errorf("%s: %v has the wrong type", tc.name, err)
		}
	}
}

func TestMoveCatchesUp(t *testing.T) {
	for _, tc := range []struct {
		milliseconds []time.Duration // only the last round decides
		want         string
	}{
		{[]time.Duration{20}, ""},
		{[]time.Duration{60_000, 3000, 400, 60}, ""},
		{[]time.Duration{9000, 300, 310}, ""}, // a distant cluster
		{[]time.Duration{3000, 4000, 5000, 6000}, "--max-pause above 12s"},
	} {
		c := CatchUp{MaxPause: 5 * time.Second}
		for i, ms := range tc.milliseconds {
			ready, err := c.Round(ms * time.Millisecond)
			if last := i == len(tc.milliseconds)-1; last != (ready || err != nil) {
				t.Errorf("rounds %d: round %d returns %v, %v", tc.milliseconds, i, ready, err)
			} else if last {
				checkMoveError(t, "the last round", err, tc.want)
			}
		}
	}
}

// A consumer must not skip the sequences that the cluster uses again.
func TestMoveConsumerAfterDeletedMessages(t *testing.T) {
	var c Consumer
	c.Delivered.Stream = 10
	if got := c.Next(8); got != 9 {
		t.Errorf("next sequence %d, want 9", got)
	}
}

func TestCopiesOf(t *testing.T) {
	const atEdge = `{"name":"S","external":{"api":"$JS.edge.API"}}`
	streams := []Stream{
		*parseStream(t, `"name":"S","mirror":`+atEdge),
		*parseStream(t, `"name":"MIRROR","mirror":`+atEdge),
		*parseStream(t, `"name":"ALL","sources":[{"name":"T"},`+atEdge+`]`),
		*parseStream(t, `"name":"LOCAL","mirror":{"name":"S"}`),
		*parseStream(t, `"name":"FAR","mirror":{"name":"S","external":{"api":"$JS.far.API"}}`),
	}
	for prefix, want := range map[string]string{"": "LOCAL", domainAPI("edge"): "MIRROR ALL"} {
		if got := strings.Join(copiesOf("S", prefix, streams), " "); got != want {
			t.Errorf("through %q: %q, want %q", prefix, got, want)
		}
	}
}

func TestSpaceInAccount(t *testing.T) {
	for _, tc := range []struct {
		account, storage string
		copied           uint64
		want             int // streams of 100 bytes that fit with three replicas, up to 5
	}{
		{`"limits":{"max_storage":-1}`, "file", 0, 5},
		{`"limits":{"max_storage":1000}`, "file", 0, 3},
		{`"limits":{"max_storage":1000},"storage":750`, "file", 0, 0},
		{`"limits":{"max_storage":1000},"storage":750`, "file", 50, 1},
		{`"limits":{"max_storage":1000,"max_memory":400}`, "memory", 0, 1},
		{`"tiers":{"R3":{"limits":{"max_storage":250}}}`, "file", 0, 2},
	} {
		var account Account
		if err := json.Unmarshal([]byte("{"+tc.account+"}"), &account); err != nil {
			t.Fatal(err)
		}
		origin, mirror := parseStream(t, `"storage":"`+tc.storage+`"`), parseStream(t, `"num_replicas":3`)
		origin.State.Bytes, mirror.State.Bytes = 100, tc.copied
		if tc.copied == 0 {
			mirror = nil
		}
		fit := 0
		for range 5 {
			if err := account.takeSpace(origin, mirror, 3); err == nil {
				fit++
			}
		}
		if fit != tc.want {
			t.Errorf("%+v: %d streams fit", tc, fit)
		}
	}
}
