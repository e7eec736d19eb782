package engine

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// exhaustedRig has the stream D on disk. While reads fail, its messages 1 and 2 are only in a file, and 3 is in memory.
type exhaustedRig struct {
	*testEngine
	vfs.FS
	isExhausted bool // the process can open no more files
}

func newExhaustedRig(t *testing.T) *exhaustedRig {
	r := &exhaustedRig{testEngine: newTestEngine(t), FS: vfs.Memory()}
	r.openStore()
	r.api("STREAM.CREATE.D", `{"name":"D","subjects":["d.*"],"allow_direct":true}`)
	r.send("2:D", "d.1", "", "1")
	r.send("2:D", "d.2", "", "2")
	return r
}

func (r *exhaustedRig) Open(name string, create bool) (vfs.File, error) {
	if r.isExhausted {
		return nil, syscall.EMFILE
	}
	return r.FS.Open(name, create)
}

func (r *exhaustedRig) openStore() {
	var err error
	r.engine.Disk, err = store.Open(store.Config{FS: r})
	testenv.Must(r.t, err)
}

// reopen does what the session does after a failed commit. It returns the error of the old store.
func (r *exhaustedRig) reopen() error {
	r.engine.Suspend(nil, syscall.EMFILE)
	err := r.engine.Disk.Close()
	r.isExhausted = false
	r.openStore()
	r.engine.Resume()
	return err
}

// failReadsIn runs an action whose reads fail, and then opens the store again.
func (r *exhaustedRig) failReadsIn(action func()) {
	testenv.Must(r.t, r.reopen()) // empties the cache
	r.send("2:D", "d.3", "", "3")
	testenv.Must(r.t, r.engine.Disk.Take().Commit())
	r.isExhausted = true
	action()
	if err := r.reopen(); err == nil {
		r.t.Fatal("no read has failed")
	}
	r.run()
}

func (r *exhaustedRig) fetch(n int) []string {
	return r.send(sidAPI, "$JS.API.CONSUMER.MSG.NEXT.D.c", "to", fmt.Sprintf(`{"batch":%d}`, n))
}

// expectFetch fetches all messages. It ignores advisories.
func (r *exhaustedRig) expectFetch(want ...string) {
	r.t.Helper()
	got := slices.DeleteFunc(r.fetch(3), func(m string) bool { return !strings.HasPrefix(m, "to:") })
	r.expect("after the failure", got, want...)
}

// putConsumer creates or updates the consumer c in memory. The request may fail.
func (r *exhaustedRig) putConsumer(config string) {
	r.answerTo("CONSUMER.CREATE.D.c", `{"stream_name":"D","config":{"durable_name":"c","mem_storage":true,"ack_policy":"explicit",`+config+`}}`)
}

// A consumer in memory outlasts the store. It must not take a failed read for a removed message.
func TestConsumerInMemoryAfterAFailedRead(t *testing.T) {
	for policy, filter := range map[string]string{"all": "", "last_per_subject": "d.*"} {
		for _, redelivers := range []bool{false, true} {
			t.Run(fmt.Sprint(policy, " redelivers=", redelivers), func(t *testing.T) {
				r := newExhaustedRig(t)
				r.api("CONSUMER.CREATE.D.c", `{"stream_name":"D","config":{"durable_name":"c","mem_storage":true,
					"ack_policy":"explicit","filter_subject":"`+filter+`","deliver_policy":"`+policy+`"}}`)
				if redelivers {
					for _, delivery := range r.fetch(2) {
						r.ack(delivery, "-NAK")
					}
				}
				r.failReadsIn(func() { r.fetch(3) })
				r.expectFetch("to: 1", "to: 2", "to: 3")
			})
		}
	}
}

func TestMirrorInMemoryAfterAFailedRead(t *testing.T) {
	for _, start := range []string{"", `,"opt_start_time":"1970-01-01T00:00:01Z"`} {
		r := newExhaustedRig(t)
		r.failReadsIn(func() {
			r.api("STREAM.CREATE.M", `{"name":"M","storage":"memory","mirror":{"name":"D"`+start+`}}`)
		})
		r.advance(time.Minute)
		if n := r.engine.streams["M"].stored.State().Messages; n != 3 {
			t.Errorf("the mirror%s has %d messages, want 3", start, n)
		}
	}
}

func TestAnswersAfterAFailedRead(t *testing.T) {
	const unavailable, noResponders = `"err_code":10008`, "to: 503"
	for _, c := range []struct{ verb, request, want string }{
		{"STREAM.MSG.GET.D", `{"seq":1}`, unavailable},
		{"STREAM.MSG.GET.D", `{"last_by_subj":"d.1"}`, unavailable},
		{"STREAM.MSG.GET.D", `{"seq":1,"next_by_subj":"d.1"}`, unavailable},
		{"STREAM.MSG.DELETE.D", `{"seq":1}`, unavailable},
		{"DIRECT.GET.D.d.1", "", noResponders},
		{"DIRECT.GET.D", `{"seq":1,"next_by_subj":"d.*"}`, noResponders},
		{"DIRECT.GET.D", `{"start_time":"1970-01-01T00:00:01Z"}`, noResponders},
		{"DIRECT.GET.D", `{"seq":1,"batch":3}`, noResponders},
		{"DIRECT.GET.D", `{"multi_last":["d.*"]}`, noResponders},
	} {
		r := newExhaustedRig(t)
		r.failReadsIn(func() {
			sent := r.send(sidAPI, "$JS.API."+c.verb, "to", c.request)
			r.expectParts(c.verb+" "+c.request, sent[0], c.want)
		})
	}
}

// "Wrong last sequence" would mean that another client has changed the key.
func TestExpectedSequenceAfterAFailedRead(t *testing.T) {
	const header = "NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 1\r\n\r\n"
	r := newExhaustedRig(t)
	r.failReadsIn(func() {
		r.send("2:D", "d.1", "", "4")
		r.api("STREAM.MSG.DELETE.D", `{"seq":4,"no_erase":true}`) // the store must now search for the subject's last message
		r.engine.Handle(&wire.Op{Kind: wire.HMsg, SID: []byte("2:D"), Subject: []byte("d.1"), Reply: []byte("to"),
			Content: []byte(header + "\r\n"), HeaderLen: len(header)})
		sent := r.run()
		r.expectParts("the ack", sent[0], "the store has failed")
	})
}

func TestConsumerIsNotCreatedFromAFailedRead(t *testing.T) {
	const config = `"deliver_policy":"by_start_time","opt_start_time":"1970-01-01T00:00:01Z"`
	r := newExhaustedRig(t)
	r.failReadsIn(func() { r.putConsumer(config) })
	r.putConsumer(config)
	r.expectFetch("to: 1", "to: 2", "to: 3")
}

func TestPurgeWithAFailedReadMovesNoConsumer(t *testing.T) {
	r := newExhaustedRig(t)
	r.putConsumer(`"deliver_policy":"all"`)
	r.failReadsIn(func() { r.answerTo("STREAM.PURGE.D", `{"seq":2}`) })
	r.expectFetch("to: 1", "to: 2", "to: 3")
}

// The limit must not remove message 3 in place of message 1, which it cannot read.
func TestLimitWithAFailedReadKeepsUnackedMessages(t *testing.T) {
	r := newExhaustedRig(t)
	r.api("STREAM.UPDATE.D", `{"name":"D","subjects":["d.*"],"max_msgs":3}`)
	r.putConsumer(`"deliver_policy":"new"`)
	r.failReadsIn(func() {
		r.expect("the first delivery", r.fetch(1), "to: 3")
		r.send("2:D", "d.4", "", "4")
	})
	r.advance(time.Minute)
	r.expectFetch("to: 3")
}

func TestNoWaitAfterAFailedRead(t *testing.T) {
	r := newExhaustedRig(t)
	r.putConsumer(`"filter_subject":"d.none"`)
	r.failReadsIn(func() {
		r.answerTo("STREAM.MSG.GET.D", `{"seq":1}`)
		sent := r.send(sidAPI, "$JS.API.CONSUMER.MSG.NEXT.D.c", "to", `{"batch":1,"no_wait":true}`)
		r.expect("while the count may be wrong", sent)
	})
}
