package jetstream

import (
	"maps"
	"time"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
)

// transfer is a backup or a restore in progress. It has a timer of its own and is not an operation of its stream, because
// it mostly waits for its client.
type transfer struct {
	engine *engine
	// event is "SNAPSHOT" or "RESTORE".
	event, streamName string
	started           time.Time
	timer             tasks.Timer
	unsubscribe       func()
	// release frees what the backup or restore holds.
	release func()
}

const (
	// maxTransfers limits the backups and restores of an account that run at the same time. Each
	// needs some MiB of memory.
	maxTransfers = 16
	// transferTimeout is how long a transfer waits for the client's next ack or chunk, as in nats-server.
	transferTimeout = 5 * time.Second
)

// start makes the engine call step, see timer.
func (t *transfer) start(step func() (next int64)) {
	e := t.engine
	t.started, t.timer = e.clock.Date(), tasks.Timer{At: e.clock.Now, Run: step}
	e.scheduler.Add(&t.timer)
	e.transfers[t] = struct{}{}
}

// wake makes the engine run the next step at once.
func (t *transfer) wake() { t.engine.scheduler.SetBy(&t.timer, t.engine.clock.Now) }

// end ends the transfer. The client gets no message.
func (t *transfer) end() {
	t.engine.scheduler.Remove(&t.timer)
	delete(t.engine.transfers, t)
	t.unsubscribe()
	t.release()
}

// endTransfers ends all transfers, because the session ends.
func (e *engine) endTransfers() {
	for t := range e.transfers {
		t.end()
	}
}

// advise publishes an advisory about the transfer. stage is "CREATE" or "COMPLETE".
func (t *transfer) advise(stage, kind string, more map[string]any) {
	e := t.engine
	fields := map[string]any{"stream": t.streamName, "client": map[string]string{"acc": e.accountName}}
	if stage == "COMPLETE" {
		fields["start"], fields["end"] = t.started, e.clock.Date()
	}
	maps.Copy(fields, more)
	e.advise(api.AdvisoryPrefix+"STREAM."+t.event+"_"+stage+"."+t.streamName, "advisory.v1."+kind, fields)
}

// logFailure logs why the transfer has failed.
func (t *transfer) logFailure(text, cause string) {
	e := t.engine
	e.warn(text, "error", cause, "stream", t.streamName, "account", e.accountName)
}
