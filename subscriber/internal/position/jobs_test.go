package position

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
		change         func(*Jobs, *jsapi.Stream, *jsapi.Consumer, *time.Time)
		repeats, keeps bool
	}{
		"no change": {func(*Jobs, *jsapi.Stream, *jsapi.Consumer, *time.Time) {}, true, true},
		"an old ack": {func(_ *Jobs, _ *jsapi.Stream, _ *jsapi.Consumer, worked *time.Time) {
			*worked = worked.Add(time.Minute)
		}, false, true},
		"the job came again":   {func(j *Jobs, _ *jsapi.Stream, _ *jsapi.Consumer, _ *time.Time) { j.Add(ID{5, 50}, 0, "") }, false, true},
		"another consumer":     {func(_ *Jobs, _ *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) { c.Created = ackedAt }, false, true},
		"a deleted consumer":   {func(j *Jobs, s *jsapi.Stream, _ *jsapi.Consumer, _ *time.Time) { j.ConsumerDeleted(s) }, false, false},
		"forgotten deliveries": {func(_ *Jobs, _ *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) { c.Delivered.Stream = 4 }, false, false},
		"another stream": {func(_ *Jobs, s *jsapi.Stream, c *jsapi.Consumer, _ *time.Time) {
			s.State.FirstTime = ackedAt
			c.Created = ackedAt
		}, false, false},
	} {
		stream := &jsapi.Stream{State: jsapi.StreamState{Messages: 9, FirstSeq: 1, LastSeq: 9, FirstTime: time.Unix(0, 10)}}
		consumer := &jsapi.Consumer{Created: created, Delivered: jsapi.Position{Stream: 6}}
		j := NewJobs()
		j.ConsumerStarted(stream, consumer, time.Time{})
		j.Add(ID{5, 50}, 0, "five")
		j.Add(ID{6, 60}, 0, "six")
		if j.Add(ID{6, 60}, 0, "six") {
			t.Fatal("a running job counts as new")
		}
		j.Ack(ID{5, 50}, ackedAt)
		worked := ackedAt
		c.change(&j, stream, consumer, &worked)
		repeats := slices.Contains(j.ConsumerStarted(stream, consumer, worked), "five")
		keeps := slices.Contains(j.Reserved(), "six")
		if repeats != c.repeats || keeps != c.keeps {
			t.Errorf("%s: the ack is repeated: %t; the running job has an ack subject: %t", name, repeats, keeps)
		}
	}
}

// The stream has lost its end, and has a new job with the same sequence at the next start.
func TestAckOfAForgottenDeliveryIsNeverRepeated(t *testing.T) {
	var j Jobs
	now := time.Unix(100, 0)
	j.recordAck(ID{5, 50}, "five", now)
	for _, delivered := range []uint64{4, 5} {
		acks := j.ConsumerStarted(new(jsapi.Stream), &jsapi.Consumer{Delivered: jsapi.Position{Stream: delivered}}, now)
		if len(acks) > 0 {
			t.Errorf("at sequence %d, %v is repeated", delivered, acks)
		}
	}
}

func TestReusedSequenceGetsNoAckOfAnOlderJob(t *testing.T) {
	for stored, want := range map[int64]string{100: "ack", 200: ""} {
		j := NewJobs()
		old := ID{seq: 1, stored: 100}
		j.Add(old, 0, "ack")
		overdue, _ := j.MarkOverdue(old)
		j.Add(old, 0, "ack")
		j.Add(ID{seq: 1, stored: stored}, 0, "ack")
		open := j.Finish(old)
		if open != want || overdue.ackSubject != want {
			t.Errorf("stored at %d: the ack subjects are %q and %q, want %q", stored, open, overdue.ackSubject, want)
		}
	}
}
