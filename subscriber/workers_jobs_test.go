package subscriber

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// Job 5 is acked, and job 6 runs. Then the consumer is started again.
func TestJobsAckOnlyTheirOwnDeliveries(t *testing.T) {
	created, ackedAt := time.Unix(1, 0), time.Unix(100, 0)
	for name, c := range map[string]struct {
		change         func(*jobs, *jsapi.Stream, *jsapi.Consumer, *time.Time)
		repeats, keeps bool
	}{
		"no change": {func(*jobs, *jsapi.Stream, *jsapi.Consumer, *time.Time) {}, true, true},
		"an old ack": {func(_ *jobs, _ *jsapi.Stream, _ *jsapi.Consumer, worked *time.Time) {
			*worked = worked.Add(time.Minute)
		}, false, true},
		"the job came again":   {func(j *jobs, _ *jsapi.Stream, _ *jsapi.Consumer, _ *time.Time) { j.add(storedID{5, 50}, "") }, false, true},
		"another consumer":     {func(_ *jobs, _ *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) { c.Created = ackedAt }, false, true},
		"a deleted consumer":   {func(j *jobs, _ *jsapi.Stream, _ *jsapi.Consumer, _ *time.Time) { j.consumerDeleted() }, false, false},
		"forgotten deliveries": {func(_ *jobs, _ *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) { c.Delivered.Stream = 4 }, false, false},
		"another stream": {func(_ *jobs, s *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) {
			s.State.FirstTime = ackedAt
			c.Created = ackedAt
		}, false, false},
	} {
		stream := &jsapi.Stream{State: jsapi.StreamState{Messages: 9, FirstSeq: 1, LastSeq: 9, FirstTime: time.Unix(0, 10)}}
		consumer := &jsapi.Consumer{Created: created, Delivered: jsapi.Position{Stream: 6}}
		j := jobs{open: make(map[storedID]string)}
		j.consumerStarted(stream, consumer, time.Time{})
		j.add(storedID{5, 50}, "five")
		j.add(storedID{6, 60}, "six")
		if j.add(storedID{6, 60}, "six") {
			t.Fatal("a running job counts as new")
		}
		j.recordAck(storedID{5, 50}, j.finish(storedID{5, 50}), ackedAt)
		worked := ackedAt
		c.change(&j, stream, consumer, &worked)
		repeats := slices.Contains(j.consumerStarted(stream, consumer, worked), "five")
		keeps := slices.Contains(j.reserved(), "six")
		if repeats != c.repeats || keeps != c.keeps {
			t.Errorf("%s: the ack is repeated: %t; the running job has an ack subject: %t", name, repeats, keeps)
		}
	}
}

func TestOutageBeginsWithLameDuckMode(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var c connSignal
	c.recordTime(&Event{Kind: EventLameDuck, At: at(10)})
	if !c.isServerStopping(at(20)) || c.isServerStopping(at(200)) {
		t.Error("the time of lame duck mode is wrong")
	}
	c.recordTime(&Event{Kind: EventLost, At: at(20), Loss: &Loss{Cause: CauseClosed}})
	c.recordTime(&Event{Kind: EventResumed, At: at(21)})
	if c.lastOutage() != (offlineSpan{at(10), at(21)}) || c.isServerStopping(at(21)) {
		t.Errorf("%+v", c.lastOutage())
	}
}

// The stream has lost its end, and has a new job with the same sequence at the next start.
func TestAckOfAForgottenDeliveryIsNeverRepeated(t *testing.T) {
	var j jobs
	now := time.Unix(100, 0)
	j.recordAck(storedID{5, 50}, "five", now)
	for _, delivered := range []uint64{4, 5} {
		acks := j.consumerStarted(new(jsapi.Stream), &jsapi.Consumer{Delivered: jsapi.Position{Stream: delivered}}, now)
		if len(acks) > 0 {
			t.Errorf("at sequence %d, %v is repeated", delivered, acks)
		}
	}
}
