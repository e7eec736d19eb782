package jetstream

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/testenv"
)

// rig has one consumer of a stream in memory. It simulates the clients and the time.
type rig struct {
	*consumer
	t         *testing.T
	scheduler *tasks.Scheduler
}

// newRig returns a consumer with a configuration in JSON, whose stream has some messages.
func newRig(t *testing.T, config string, messages int) *rig {
	t.Helper()
	memory, err := store.Open(store.Config{FS: store.Memory(), Volatile: true})
	testenv.Must(t, err)
	r := &rig{t: t}
	env := &consumerEnv{streamConfig: &api.StreamConfig{Name: "S", Retention: api.RetentionInterest}, messages: memory.Create("S", store.Limits{}, nil),
		clock: &clock.Clock{Now: int64(time.Hour)}, meter: memory.Meter(), out: new(output.Buffer), buffers: new(consumerBuffers), host: rigHost{r}}
	r.scheduler = tasks.NewScheduler(env.clock, env.meter, env.out, func(string) bool { return true })
	env.queue = r.scheduler.QueueOf("S")
	for range messages {
		env.messages.Append(1, []byte("s.a"), nil, nil)
	}
	parsed := api.ConsumerConfig{Durable: "c", MaxAckPending: -1}
	testenv.Must(t, json.Unmarshal([]byte("{"+config+"}"), &parsed))
	r.consumer = new(newConsumer(env, parsed.WithDefaults(api.ConsumerLimits{}, new(api.Limits))))
	return r
}

type rigHost struct{ *rig }

func (r rigHost) subscriber([]byte, bool) uint64             { return 1 }
func (r rigHost) listener([]byte, string, bool) uint64       { return 1 }
func (r rigHost) storerOf([]byte) func(_, _, payload []byte) { return nil }
func (r rigHost) subjectChanges() uint64                     { return 1 }
func (r rigHost) advise(string, string, map[string]any)      {}

func (r rigHost) then(_ string, _ *tasks.Record, step func(*consumer) (done bool)) {
	r.env.queue.Then(tasks.Task{Step: func() bool { return step(r.consumer) }})
}

// fetch sends a pull request for n messages, and returns the output.
func (r *rig) fetch(n int) string {
	r.handlePullRequest([]byte("inbox"), fmt.Append(nil, n))
	for next := int64(0); next <= r.env.clock.Now; {
		next = r.deliverPending()
	}
	sent := string(r.env.out.Data)
	r.env.out.Data = nil
	return sent
}

// answer sends an ack or a nak for a message.
func (r *rig) answer(seq uint64, payload string) {
	r.handleAck(&ackSubject{streamSeq: seq}, nil, []byte(payload))
}

// restarted returns the consumer after a restart.
func (r *rig) restarted(state []byte, changes ...[]byte) *consumer {
	fresh := newConsumer(r.env, r.config)
	fresh.restore(state, changes)
	return &fresh
}
