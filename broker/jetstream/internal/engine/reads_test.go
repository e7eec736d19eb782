package engine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
)

const largeValue = 1_000_000

// newEngineWithLargeValues returns an engine whose stream S has two large messages.
func newEngineWithLargeValues(t *testing.T) *testEngine {
	r := newTestEngine(t)
	r.api("STREAM.UPDATE.S", longConfig(""))
	for range 2 {
		r.engine.streams["S"].stored.Append(1, []byte("s.a"), nil, make([]byte, largeValue))
	}
	return r
}

// nextRound drops the output, as if it were sent, and runs the timers.
func (r *testEngine) nextRound() {
	r.engine.out.Data, r.engine.out.Long = r.engine.out.Data[:0], nil
	r.engine.clock.Now++
	r.engine.runTimers()
}

// A burst of requests makes only a few answers at a time, and the message for another stream passes it.
func TestBurstOfLargeAnswers(t *testing.T) {
	for name, request := range map[string][2]string{
		"direct get": {"DIRECT.GET.S", `{"seq":1}`},
		"batch":      {"DIRECT.GET.S", `{"seq":1,"batch":2}`},
		"get":        {"STREAM.MSG.GET.S", `{"seq":1}`},
		"subjects":   {"STREAM.INFO.S", `{"subjects_filter":">"}`},
	} {
		t.Run(name, func(t *testing.T) {
			r := newEngineWithLargeValues(t)
			r.put("O", `"subjects":["o"]`)
			e := r.engine
			for i := range 300 {
				e.streams["S"].stored.Append(1, fmt.Appendf(nil, "s.%01000d", i), nil, nil)
			}
			for i := range 10_000 {
				if i%1000 == 999 {
					r.nextRound()
				}
				r.handleAndClear(opOf(request[0], request[1]))
				if n := e.out.Len(); n > 3*largeValue {
					t.Fatalf("%d bytes of output after %d requests", n, i+1)
				}
			}
			e.Handle(streamOp(e.streams["O"].sids["o"], "o", "stored"))
			if !bytes.Contains(e.out.Data, []byte("MSG stored")) {
				t.Error("the other stream's message must wait")
			}
		})
	}
}

// The limit for the output is for all streams together. The reads that wait get their answers, before later messages are stored.
func TestLargeGetsForManyStreams(t *testing.T) {
	const streams = 10
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		name := fmt.Sprint("N", i)
		r.put(name, `"allow_direct":true,"max_msgs":1`)
		e.streams[name].stored.Append(1, []byte(name), nil, make([]byte, largeValue))
	}
	for name, s := range e.streams {
		if name != "S" {
			r.handleAndClear(opOf("DIRECT.GET."+name, `{"seq":1}`))
			r.handleAndClear(streamOp(s.sids[name], name, ""))
		}
	}
	if n := e.out.Len(); n > 3*largeValue {
		t.Errorf("%d bytes of output", n)
	}
	if answers := sentTo("api", r.run()); len(answers) != streams || len(strings.Join(answers, "")) < streams*largeValue {
		t.Errorf("%d answers, or some lack the message", len(answers))
	}
}

// The waiting reads of a client that has left make no answers.
func TestAbandonedReads(t *testing.T) {
	r := newEngineWithLargeValues(t)
	for range 50 {
		r.handleAndClear(opOf("DIRECT.GET.S", `{"seq":1}`))
		r.handleAndClear(opOf("STREAM.MSG.GET.S", `{"seq":1}`))
	}
	r.unsubscribed["api"] = true
	start := r.engine.meter.Work()
	r.nextRound()
	if work := r.engine.meter.Since(start); r.engine.out.Len() > 0 || r.engine.scheduler.HasLongWork() || work > store.Millisecond {
		t.Errorf("%d bytes of output, and %d units of work", r.engine.out.Len(), work)
	}
}

// askForLargeValues returns an engine in which most of these gets wait.
func askForLargeValues(t *testing.T, requests int) *Engine {
	r := newEngineWithLargeValues(t)
	for range requests / 2 {
		r.handleAndClear(opOf("DIRECT.GET.S", `{"seq":1}`))
		r.handleAndClear(opOf("STREAM.MSG.GET.S", `{"seq":1}`))
	}
	return r.engine
}

// An upload behind waiting gets must pause the input. It must neither fail those gets, nor fill the memory with their answers.
func TestFullQueueRefusesNoRead(t *testing.T) {
	e := askForLargeValues(t, 100)
	e.streams["S"].queue.Wait(tasks.Task{Size: 65 << 20, Step: tasks.Once(func() {})})
	e.scheduler.Relieve()
	if n := e.out.Len(); n > 8*output.Enough || !e.scheduler.IsFull() {
		t.Errorf("%d bytes of output; full: %t", n, e.scheduler.IsFull())
	}
}

// At a stop, reads cannot wait any longer. They are refused if their answers would fill the memory.
func TestForcedReadsAreRefused(t *testing.T) {
	const requests = 100
	e := askForLargeValues(t, requests)
	e.Stop()
	refusesBoth := bytes.Contains(e.out.Data, []byte("429 Too Many Requests")) && bytes.Contains(e.out.Data, []byte(`"err_code":10167`))
	if n := e.out.Len(); n > 80*output.Enough || !refusesBoth {
		t.Errorf("%d bytes of output, refusals: %v", n, refusesBoth)
	}
	if answers := bytes.Count(e.out.Data, []byte("MSG api ")); answers != requests {
		t.Errorf("%d answers, want %d", answers, requests)
	}
}
