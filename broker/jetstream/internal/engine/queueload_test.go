package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/testenv"
)

// newBusyEngine returns an engine with the usual budgets, and the stream S.
func newBusyEngine(t *testing.T, config string) *diskEngine {
	d := openDiskEngine(t, newCopyableFS(), 0, virtualStart)
	d.mustRequest("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"allow_rollup_hdrs":true`+config+`}`)
	return d
}

// begin passes a request to the engine, which does at most its first step.
func (d *diskEngine) begin(verb, payload string) {
	d.receiveOne(clientOp{subject: api.Prefix + verb, reply: "api", payload: payload}, sidAPI)
}

func (d *diskEngine) mustRequest(verb, payload string) {
	d.t.Helper()
	d.begin(verb, payload)
	d.settle()
	if answers := strings.Join(d.takeSent("api"), ""); answers == "" || strings.Contains(answers, `"description"`) {
		d.t.Fatalf("%s: %q", verb, answers)
	}
}

func (d *diskEngine) publishMany(subject string, n int) {
	for range n {
		d.receive([]clientOp{{subject: subject}})
	}
}

// Messages that wait when the store fails do not overtake the roll-up that the reopened store completes.
func TestStoreFailsDuringARollUp(t *testing.T) {
	d := newBusyEngine(t, `,"max_msgs":5101`)
	d.publishMany("s.kept", 100)
	d.publishMany("s.old", 5000)
	d.settle()
	d.receive([]clientOp{{subject: "s.old", header: "Nats-Rollup: sub\r\n"}})
	d.commit()
	d.publishMany("s.new", 3000)
	d.failStore()
	d.settle()
	if stored := d.streams["S"].stored; stored.Count(0, store.Filter{"s.kept"}) != 100 || stored.Count(0, store.Filter{"s.old"}) != 1 {
		t.Errorf("the stream has %+v, want 100 kept messages and the roll-up", stored.State())
	}
}

// A stream whose deletion was not committed is back, and its consumers keep their subscriptions.
func TestStoreFailsDuringADeletion(t *testing.T) {
	d := newBusyEngine(t, "")
	for i := range 2 * store.Millisecond / consumerWork {
		d.mustRequest(fmt.Sprint("CONSUMER.CREATE.S.c", i), fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"c%d","ack_policy":"explicit"}}`, i))
	}
	d.begin("STREAM.DELETE.S", "")
	d.failStore()
	d.out.Data = d.out.Data[:0]
	d.scheduler.FinishOperations()
	if d.streams["S"] == nil || strings.Contains(string(d.out.Data), "UNSUB") {
		t.Errorf("the stream is %v, and the engine sends %.100q", d.streams["S"], d.out.Data)
	}
}

// A restore waits while its name has a queue. So a stream whose creation was not committed must leave none.
func TestStoreFailsDuringACreation(t *testing.T) {
	d := newBusyEngine(t, "")
	d.begin("STREAM.CREATE.T", `{"name":"T"}`)
	d.failStore()
	d.settle()
	if d.streams["T"] != nil || d.scheduler.HasQueue("T") {
		t.Error("the stream or its queue is left")
	}
}

// Many messages can wait for a long operation. The engine does not complete it at once because of them.
func TestInputWaitsForALongOperation(t *testing.T) {
	d := newBusyEngine(t, `,"storage":"memory"`)
	d.publishMany("s.a", 5000)
	d.publishMany("s.b", 50_000)
	d.settle()
	d.begin("STREAM.PURGE.S", `{"filter":"s.a"}`)
	d.begin("STREAM.PURGE.S", `{"filter":"s.b"}`)
	for d.waitingInputs() > 0 {
		d.round()
	}
	start := d.meter.Work()
	d.publishMany("s.c", 3000)
	if work := d.meter.Since(start); work > store.Millisecond || d.waitingInputs() != 3000 {
		t.Errorf("the engine has done %d units of work, and %d messages wait", work, d.waitingInputs())
	}
}

// The advisories about many expired messages without an ack need steps.
func TestAdvisoriesOfLostMessagesInSteps(t *testing.T) {
	const messages = 10_000
	d := newBusyEngine(t, `,"storage":"memory","max_age":60000000000`)
	d.publishMany("s.a", messages)
	d.mustRequest("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","max_ack_pending":-1,"ack_wait":1000000000000,"deliver_subject":"d"}}`)
	d.clock.Now += int64(61 * time.Second)
	total := 0
	for more := true; more; {
		more = d.round()
		n := len(d.takeSent(api.AdvisoryPrefix))
		total += n
		if n > messages/10 {
			t.Fatalf("one round has sent %d advisories", n)
		}
	}
	if total != messages {
		t.Errorf("%d advisories, want %d", total, messages)
	}
}

// While more input arrives than a stream can handle, its consumers and mirrors catch up at each pass through its queue.
func TestOverloadDoesNotStarveReaders(t *testing.T) {
	testenv.NeedAll(t)
	d := newBusyEngine(t, `,"storage":"memory"`)
	d.mustRequest("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"storage":"memory"}`)
	d.mustRequest("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"none","deliver_subject":"d"}}`)
	for i := range 100 {
		d.mustRequest(fmt.Sprint("CONSUMER.CREATE.S.i", i), fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"i%d"}}`, i))
	}
	s := d.streams["S"]
	var delivered, copied uint64 // the last moments at which they had all messages
	for range 120 {
		d.publishMany("s.a", 1500)
		d.clock.Now += int64(time.Millisecond)
		d.runTimers()
		d.out.Data = d.out.Data[:0]
		stored := s.stored.State().Last
		if s.consumers.byName["c"].Describe().Delivered.Consumer+1500 >= stored {
			delivered = stored
		}
		if d.streams["M"].stored.State().Last+1500 >= stored {
			copied = stored
		}
	}
	if stored := s.stored.State().Last; d.waitingInputs() == 0 || min(delivered, copied) < 5000 {
		t.Errorf("%d messages wait and %d are stored; the consumer has caught up at %d, and the mirror at %d", d.waitingInputs(), stored, delivered, copied)
	}
}
