package jetstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/jsapi"
	"vigil/internal/testenv"
)

// failingEngine has the stream D on a disk whose commits can fail. D has the messages 1 to 4, with the subjects d.1 to d.4.
type failingEngine struct {
	*testEngine
	disk *badDisk
}

func newFailingEngine(t *testing.T) *failingEngine {
	r := &failingEngine{newTestEngine(t), &badDisk{FS: vfs.Memory()}}
	r.open()
	r.api("STREAM.CREATE.D", `{"name":"D","subjects":["d.*"],"max_msgs":4,"max_msgs_per_subject":2}`)
	for i := 1; i <= 4; i++ {
		r.send("2:D", fmt.Sprint("d.", i), "", "")
	}
	r.commit()
	return r
}

func (r *failingEngine) open() {
	r.engine.disk = testenv.MustGet[*store.Store](r.t)(store.Open(store.Config{FS: r.disk, JournalSize: 10_000}))
}

func (r *failingEngine) commit() {
	if b := r.engine.disk.Take(); b != nil {
		testenv.Must(r.t, b.Commit())
	}
}

// failCommit fails the commit of a batch, and opens the store again. unsent is the output that waits for this commit.
func (r *failingEngine) failCommit(b *store.Batch, unsent []byte) {
	r.disk.badWrite = true
	err := b.Commit()
	if err == nil {
		r.t.Fatal("the commit has not failed")
	}
	r.engine.suspend(unsent, err)
	_ = r.engine.disk.Close() // returns the same error
	r.disk.badWrite = false
	r.open()
	r.engine.resume()
}

// addConsumer adds the pull consumer c, which is only in memory.
func (r *failingEngine) addConsumer(config string) {
	r.api("CONSUMER.CREATE.D.c", `{"stream_name":"D","config":{"name":"c","mem_storage":true,"inactive_threshold":3600000000000,`+config+`}}`)
}

// fetch returns the sequences of up to n messages. It acks none.
func (r *failingEngine) fetch(n int) (seqs []uint64) {
	for _, m := range r.send(sidAPI, "$JS.API.CONSUMER.MSG.NEXT.D.c", "inbox", fmt.Sprintf(`{"batch":%d,"no_wait":true}`, n)) {
		_, reply, _ := strings.Cut(m, " reply ")
		if d, ok := jsapi.ParseDelivery([]byte(reply)); ok {
			seqs = append(seqs, d.StreamSeq)
		}
	}
	return seqs
}

// fetchUnsent is like fetch, but returns the output, which has not left the broker.
func (r *failingEngine) fetchUnsent() []byte {
	r.engine.handleOp(opOf("CONSUMER.MSG.NEXT.D.c", `{"batch":10,"no_wait":true}`))
	for range 3 {
		r.engine.runTimers()
		r.engine.clock.Now++
	}
	return r.engine.out.Data
}

var removals = map[string]func(r *failingEngine){
	"purge":            func(r *failingEngine) { r.api("STREAM.PURGE.D", "") },
	"purge of a part":  func(r *failingEngine) { r.api("STREAM.PURGE.D", `{"seq":4}`) },
	"purge by subject": func(r *failingEngine) { r.api("STREAM.PURGE.D", `{"filter":"d.3"}`) },
	"delete": func(r *failingEngine) {
		r.api("STREAM.MSG.DELETE.D", `{"seq":1,"no_erase":true}`)
		r.api("STREAM.MSG.DELETE.D", `{"seq":3,"no_erase":true}`)
	},
	"max_msgs": func(r *failingEngine) {
		for i := range 3 {
			r.send("2:D", fmt.Sprint("d.new", i), "", "")
		}
	},
	"lower limit": func(r *failingEngine) {
		r.api("STREAM.UPDATE.D", `{"name":"D","subjects":["d.*"],"max_msgs":1,"max_msgs_per_subject":2}`)
	},
	"max_age": func(r *failingEngine) {
		r.advance(2 * time.Second)
		r.api("STREAM.UPDATE.D", `{"name":"D","subjects":["d.*"],"max_msgs":4,"max_age":1000000000}`)
	},
}

// The commit of a removal fails, so the stream keeps its messages. A consumer in memory must deliver them: the unacked
// message 1 again, and the others for the first time.
func TestFailedRemovalSkipsNoMessage(t *testing.T) {
	for config, want := range map[string][]uint64{
		`"ack_policy":"explicit"`:                             {1, 2, 3, 4},
		`"ack_policy":"none"`:                                 {2, 3, 4},
		`"ack_policy":"none","filter_subjects":["d.1","d.3"]`: {3},
		`"ack_policy":"all","deliver_policy":"last_per_subject","filter_subject":"d.*"`: {1, 2, 3, 4},
	} {
		for name, remove := range removals {
			r := newFailingEngine(t)
			r.addConsumer(config)
			r.fetch(1)
			remove(r)
			batch := r.engine.disk.Take()
			r.failCommit(batch, r.fetchUnsent())

			r.advance(time.Minute) // longer than ack_wait
			got := r.fetch(10)
			if !slices.Equal(got, want) {
				t.Errorf("%s, %s: received %v, want %v", name, config, got, want)
			}
		}
	}
}

// The client gets an error for the creation, but its next attempt finds the consumer.
func TestConsumerCreatedAfterFailedRemoval(t *testing.T) {
	for name, remove := range removals {
		r := newFailingEngine(t)
		remove(r)
		r.addConsumer(`"ack_policy":"none"`)
		r.failCommit(r.engine.disk.Take(), nil)

		got := r.fetch(10)
		if want := []uint64{1, 2, 3, 4}; !slices.Equal(got, want) {
			t.Errorf("%s: received %v, want %v", name, got, want)
		}
	}
}

// A later failure does not take the consumer back to its position before a committed removal.
func TestCommittedRemovalRepeatsNoMessage(t *testing.T) {
	for name, remove := range removals {
		r := newFailingEngine(t)
		r.addConsumer(`"ack_policy":"none"`)
		remove(r)
		r.commit()
		r.fetch(10)
		r.send("2:D", "d.lost", "", "")
		r.failCommit(r.engine.disk.Take(), nil)

		got := r.fetch(10)
		if len(got) > 0 {
			t.Errorf("%s: received %v again", name, got)
		}
	}
}
