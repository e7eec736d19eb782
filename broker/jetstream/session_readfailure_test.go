package jetstream

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/testsupport/testenv"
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
	r.api("STREAM.CREATE.D", `{"name":"D","subjects":["d.*"]}`)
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
	r.engine.disk, err = store.Open(store.Config{FS: r})
	testenv.Must(r.t, err)
}

// reopen does what the session does after a failed commit. It returns the error of the old store.
func (r *exhaustedRig) reopen() error {
	r.engine.suspend(nil, syscall.EMFILE)
	err := r.engine.disk.Close()
	r.isExhausted = false
	r.openStore()
	r.engine.resume()
	return err
}

// failReadsIn runs an action whose reads fail, and then opens the store again.
func (r *exhaustedRig) failReadsIn(action func()) {
	testenv.Must(r.t, r.reopen()) // empties the cache
	r.send("2:D", "d.3", "", "3")
	testenv.Must(r.t, r.engine.disk.Take().Commit())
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
				got := slices.DeleteFunc(r.fetch(3), func(m string) bool { return !strings.HasPrefix(m, "to:") })
				r.expect("after the failure", got, "to: 1", "to: 2", "to: 3")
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
