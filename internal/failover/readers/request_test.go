package readers

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

func pub(subject, reply, data string) string {
	return fmt.Sprintf("PUB %s %s %d\r\n%s\r\n", subject, reply, len(data), data)
}

func TestParsePullAgreesWithJSON(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		some := func() int { return random.IntN(3) * random.IntN(1e8) }
		want := jsapi.Pull{Batch: some(), MaxBytes: some(), Expires: time.Duration(some()) * 1000, Heartbeat: time.Duration(some())}
		body := bytes.NewBuffer(want.JSON())
		if seed%2 == 0 { // as Python writes it
			body.Reset()
			_ = json.Indent(body, want.JSON(), "", " ")
		}
		if got := parsePull(&wire.Op{Content: append(body.Bytes(), "\r\n"...)}); got != want {
			t.Fatalf("%s: got %+v", body, got)
		}
	}
}

func FuzzTracker(f *testing.F) {
	f.Add([]byte(pub("$JS.API.CONSUMER.MSG.NEXT.S.c", "i", `{"batch":5,"idle_heartbeat":99999999999999999999}`)), []byte("{}"))
	f.Add([]byte(pub("$JS.API.CONSUMER.CREATE.S.c", "i", `{"config":{"name":"c_2","ack_policy":"none","mem_storage":true,"num_replicas":1}}`)),
		[]byte(`{"name":"c_2","config":{"opt_start_seq":5}}`))
	f.Fuzz(func(t *testing.T, output, answer []byte) {
		var tracker Tracker
		now := time.Unix(1e9, 0)
		var op wire.Op
		if n, _ := new(wire.Parser).Next(output, &op); n > 0 && op.Kind == wire.Pub && MayConcern(op.Subject) {
			tracker.HandleRequest(&op, now)
		}
		tracker.HandleAnswer("i", Answer{Body: answer}, now)
		tracker.Tick(Facts{WorksSince: now}, now.Add(time.Minute))
		tracker.Stop()
		if !tracker.NextTick().IsZero() || tracker.Err() != nil {
			t.Error("the tracker outlasts Stop")
		}
	})
}

// A worker sends a pull request for each job.
func TestHealthyReaderAllocatesNothing(t *testing.T) {
	tracker := Tracker{IsProxy: true}
	now := time.Unix(1e9, 0)
	output := []byte(pub("$JS.API.CONSUMER.MSG.NEXT.S.c", "i", string(pulls["one"].JSON())))
	allocations := testing.AllocsPerRun(100, func() {
		var op wire.Op
		var parser wire.Parser
		_, _ = parser.Next(output, &op)
		tracker.HandleRequest(&op, now)
		tracker.HandleDeliveries("i", 1, now)
	})
	if allocations > 0 || len(tracker.pulls) != 1 {
		t.Errorf("%v allocations, %d readers", allocations, len(tracker.pulls))
	}
}

func TestEndedReadersMakeSpace(t *testing.T) {
	var out strings.Builder
	s := newScene(t, &out)
	s.do(strings.Fields("repeat 5000: pull c# i# consume; status i# Consume 409 Consumer Deleted"))
	if len(s.tracker.pulls) != maxReaders {
		t.Fatalf("%d readers", len(s.tracker.pulls))
	}
	s.wait(time.Minute)
	if len(s.tracker.pulls) == maxReaders {
		t.Error("no new reader could be followed")
	}
}
