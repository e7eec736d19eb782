package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// After a change of its filter, a consumer of a work queue can ack a message that a consumer in memory needs, too. If the
// commit of that deletion fails, the consumer in memory returns to its savepoint. So no client may have a later delivery.
func TestEarlyDeliveryWaitsForSavepoint(t *testing.T) {
	r := newFailingEngine(t)
	r.api("STREAM.DELETE.D", "")
	r.api("STREAM.CREATE.D", `{"name":"D","subjects":["d.*"],"retention":"workqueue"}`)
	e := r.engine
	for i := 1; i <= 4; i++ {
		r.send(e.streams["D"].sids["d.*"], "d.jobs", "", fmt.Sprint(i))
	}
	const other = `{"stream_name":"D","config":{"durable_name":"other","ack_policy":"explicit","filter_subject":%q}}`
	r.api("CONSUMER.CREATE.D.other", fmt.Sprintf(other, "d.jobs"))
	first := r.send(sidAPI, "$JS.API.CONSUMER.MSG.NEXT.D.other", "inbox", "2")[0]
	r.api("CONSUMER.CREATE.D.other", fmt.Sprintf(other, "d.other"))
	r.addConsumer(`"ack_policy":"explicit","filter_subject":"d.jobs"`)
	r.commit()

	r.ack(first, "+ACK")
	e.early = earlyOutput{out: &e.out, jobs: new(CommitState)}
	e.Handle(opOf("CONSUMER.MSG.NEXT.D.c", `{"batch":1}`))
	e.runTimers()
	if !strings.Contains(string(e.out.Data), "$JS.ACK.D.c.1.2.") {
		t.Errorf("message 2 does not wait for the commit; the early output is %q", e.out.Early)
	}
	e.early.jobs = nil
	r.failCommit(e.Disk.Take(), e.early.failJob())

	got := r.fetch(10)
	if want := []uint64{1, 2, 3, 4}; !slices.Equal(got, want) {
		t.Errorf("received %v after the failure, want %v", got, want)
	}
}
