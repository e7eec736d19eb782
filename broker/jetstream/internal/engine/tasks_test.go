package engine

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// One step handles at most these numbers of elements.
const (
	searchedPerStep = store.Millisecond
	deletedPerStep  = store.Millisecond / 5 // the store counts 5 units of work for a deletion
	unackedPerStep  = store.Millisecond / 4 // a consumer counts 4 units of work for an unacked message
)

// longStream is the number of messages in a stream for which requests need several steps.
const longStream = 4*searchedPerStep + 100

// stepQueue does a step of a stream's queue, and runs no other timer.
func (r *testEngine) stepQueue(name string) {
	r.t.Helper()
	q := r.engine.scheduler.QueueOf(name)
	if q.IsIdle() {
		r.t.Fatalf("the queue of %s has no work", name)
	}
	q.Step()
}

// newLongStream returns an engine whose stream S has longStream messages. The first and the last one
// have the subject s.rare. Each other subject has two messages.
func newLongStream(t *testing.T, config string) (*testEngine, *stream) {
	r := newTestEngine(t)
	r.api("STREAM.UPDATE.S", longConfig(config))
	r.consumer(`"ack_policy":"explicit"`)
	s := r.engine.streams["S"]
	s.stored.Append(1, []byte("s.rare"), nil, nil)
	for i := range longStream - 2 {
		s.stored.Append(1, fmt.Append(nil, "s.", i/2), nil, nil)
	}
	s.stored.Append(1, []byte("s.rare"), nil, nil)
	return r, s
}

func longConfig(more string) string {
	return `{"name":"S","subjects":["s.>"],"storage":"memory","allow_direct":true,"allow_rollup_hdrs":true` + more + `}`
}

// Long work needs several steps, no step removes many messages, and the answer follows the last one.
func TestLongWorkInSteps(t *testing.T) {
	testenv.NeedAll(t)
	const interest, rollUp = `,"retention":"interest"`, "NATS/1.0\r\nNats-Rollup: all\r\n\r\n"
	for name, c := range map[string]struct {
		config    string
		deleted   uint64 // a message that is deleted before the request
		request   *wire.Op
		answer    string
		remaining uint64
	}{
		"next of a subject": {"", 1, opOf("STREAM.MSG.GET.S", `{"seq":1,"next_by_subj":"*.rare"}`), fmt.Sprint(`"seq":`, longStream), longStream - 1},
		"no such subject":   {"", 0, opOf("DIRECT.GET.S", `{"seq":1,"next_by_subj":"*.none"}`), "404", longStream},
		"batch":             {"", 0, opOf("DIRECT.GET.S", `{"seq":1,"next_by_subj":"*.rare","batch":5}`), "204 EOB", longStream},
		"subjects":          {"", 0, opOf("STREAM.INFO.S", fmt.Sprintf(`{"subjects_filter":"s.*","offset":%d}`, longStream/2-1)), `"subjects":{"s.rare":2},`, longStream},
		"all subjects":      {"", 0, opOf("STREAM.INFO.S", `{"subjects_filter":">"}`), `"subjects":{"s.0":2,"s.1":2,`, longStream},
		"keep":              {"", 0, opOf("STREAM.PURGE.S", fmt.Sprintf(`{"keep":%d}`, longStream-1)), `"purged":1}`, longStream - 1},
		"max_msgs":          {"", 0, opOf("STREAM.UPDATE.S", longConfig(`,"max_msgs":7`)), `"messages":7,`, 7},
		"max_bytes":         {"", 0, opOf("STREAM.UPDATE.S", longConfig(`,"max_bytes":30`)), `"messages":1,`, 1},
		"per subject":       {"", 0, opOf("STREAM.UPDATE.S", longConfig(`,"max_msgs_per_subject":1`)), `"first_seq":3,`, longStream / 2},
		"consumer deleted":  {interest, 0, opOf("CONSUMER.DELETE.S.c", ""), `"success":true`, 0},
		"consumer changed": {interest, 0, opOf("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","durable_name":"c","ack_policy":"explicit","filter_subject":"s.rare"}}`),
			`"num_pending":2,`, 2},
		"roll-up": {"", 0, &wire.Op{Kind: wire.HMsg, SID: []byte("1:S"), Subject: []byte("s.a"), Reply: []byte("api"), Content: []byte(rollUp + "\r\n"), HeaderLen: len(rollUp)},
			fmt.Sprint(`"seq":`, longStream+1), 1},
	} {
		r, s := newLongStream(t, c.config)
		s.stored.Delete(c.deleted)
		before, steps := s.stored.State().Messages, 1
		r.engine.Handle(c.request)
		clear(c.request.Reply) // the session reuses its read buffers
		clear(c.request.Content)
		for ; !strings.Contains(string(r.engine.out.Data), c.answer) && r.engine.scheduler.HasLongWork(); steps++ {
			if removed := before - s.stored.State().Messages; removed > searchedPerStep/2 {
				t.Errorf("%s: one step has removed %d messages", name, removed)
			}
			before = s.stored.State().Messages
			r.engine.clock.Now++
			r.engine.runTimers()
		}
		if have := s.stored.State().Messages; have != c.remaining || steps < 2 {
			t.Errorf("%s: %d messages after %d steps, want %d after several", name, have, steps, c.remaining)
		}
		sent := r.run()
		answer, ok := strings.CutPrefix(sent[len(sent)-1], "api: ")
		if !ok || !strings.Contains(answer, c.answer) || answer[0] == '{' && !json.Valid([]byte(answer)) {
			t.Errorf("%s: %.600q, want %s", name, sent, c.answer)
		}
	}
}

// The search for deleted messages reads no message, so only a very long stream needs several steps.
func TestDeletedMessagesInSteps(t *testing.T) {
	const messages = 10 * longStream
	r := newTestEngine(t)
	stored := r.engine.streams["S"].stored
	stored.Append(1, []byte("s.a"), nil, make([]byte, 16<<20)) // so the others fit into one segment
	for range messages {
		stored.Append(1, []byte("s.a"), nil, nil)
	}
	stored.Delete(messages - 1)
	r.handleAndClear(opOf("STREAM.INFO.S", `{"deleted_details":true}`))
	if len(r.engine.out.Data) > 0 {
		t.Error("the search was done at once")
	}
	sent := sentTo("api", r.run())
	if len(sent) != 1 || !strings.Contains(sent[0], fmt.Sprintf(`"deleted":[%d],`, messages-1)) || !json.Valid([]byte(sent[0])) {
		t.Errorf("%q, want the message %d", sent, messages-1)
	}
}

// After the last message of a subject was deleted, the search for the previous one takes steps.
func TestLastOfASubjectInSteps(t *testing.T) {
	r, s := newLongStream(t, "")
	s.stored.Append(1, []byte("s.0"), nil, nil)
	s.stored.Delete(longStream + 1)
	r.engine.handleRequest(opOf("STREAM.MSG.GET.S", `{"last_by_subj":"s.0"}`))
	if len(r.engine.out.Data) > 0 {
		t.Error("the search was done at once")
	}
	if sent := r.run(); len(sent) != 1 || !strings.Contains(sent[0], `"seq":3,`) {
		t.Errorf("%q, want message 3", sent)
	}
}

// A restart does not leave messages in the stream that only the deleted consumer needed.
func TestSweepAfterARestart(t *testing.T) {
	r, crash := newDiskEngine(t)
	r.api("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"retention":"interest"}`)
	r.consumer(`"ack_policy":"explicit"`)
	s := r.engine.streams["S"]
	for range longStream {
		s.stored.Append(1, []byte("s.a"), nil, nil)
	}
	r.engine.handleRequest(opOf("CONSUMER.DELETE.S.c", ""))
	if names := s.stored.Consumers(); len(names) != 1 || !strings.HasPrefix(names[0], taskPrefix) {
		t.Fatalf("the store has %q, want only the record of the sweep", names)
	}
	crash()
	r.run()
	s = r.engine.streams["S"]
	if n, names := s.stored.State().Messages, s.stored.Consumers(); n > 0 || len(names) > 0 {
		t.Errorf("%d messages and the records %q are left", n, names)
	}
}

// isSet reports whether a timer is not stopped.
func (r *testEngine) isSet(t *tasks.Timer) bool {
	return slices.Contains(r.engine.scheduler.Timers(), t)
}
