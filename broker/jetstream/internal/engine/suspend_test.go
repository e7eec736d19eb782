package engine

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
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
	r.engine.Disk = testenv.MustGet[*store.Store](r.t)(store.Open(store.Config{FS: r.disk, JournalSize: 10_000}))
}

func (r *failingEngine) commit() {
	if b := r.engine.Disk.Take(); b != nil {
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
	r.engine.Suspend(unsent, err)
	_ = r.engine.Disk.Close() // returns the same error
	r.disk.badWrite = false
	r.open()
	r.engine.Resume()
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
	r.engine.Handle(opOf("CONSUMER.MSG.NEXT.D.c", `{"batch":10,"no_wait":true}`))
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
			batch := r.engine.Disk.Take()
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
		r.failCommit(r.engine.Disk.Take(), nil)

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
		r.failCommit(r.engine.Disk.Take(), nil)

		got := r.fetch(10)
		if len(got) > 0 {
			t.Errorf("%s: received %v again", name, got)
		}
	}
}

// badDisk is a file system on which writes and syncs can fail.
type badDisk struct {
	vfs.FS
	badWrite, badSync bool
}

type badFile struct {
	vfs.File
	disk *badDisk
}

func (d *badDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	return badFile{f, d}, err
}

var errDisk = errors.New("input/output error")

func (f badFile) WriteAt(p []byte, off int64) (int, error) {
	if f.disk.badWrite {
		return 0, errDisk
	}
	return f.File.WriteAt(p, off)
}

func (f badFile) Sync() error {
	if f.disk.badSync {
		return errDisk
	}
	return nil // the test does not need durable files
}

func (d *badDisk) SyncDir(string) error { return nil }

// The disk fails at random. Each request gets an answer, and consumers miss no message. The numbers
// of the deliveries from consumers in memory have no gap: clients would take it for a lost message.
func TestConsumersContinue(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Pick(3, 300, 10_000)) {
		r, random := newTestEngine(t), rand.New(rand.NewPCG(seed, 1))
		dir, err := vfs.Dir(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		disk := &badDisk{FS: dir}
		open := func() {
			opened, err := store.Open(store.Config{FS: disk, Background: func(f func()) { f() }, JournalSize: 5000})
			if err != nil {
				t.Fatal(err)
			}
			r.engine.Disk = opened
		}
		open()
		r.api("STREAM.CREATE.D", `{"name":"D","subjects":["d"]}`)
		for name, config := range map[string]string{
			"none":     `"mem_storage":true,"ack_policy":"none"`,
			"explicit": `"mem_storage":true,"ack_policy":"explicit","ack_wait":10000000`,
			"durable":  `"durable_name":"durable","ack_policy":"explicit"`,
		} {
			r.api("CONSUMER.CREATE.D."+name, `{"stream_name":"D","config":{"deliver_subject":"to",`+config+`}}`)
		}
		if err := r.engine.Disk.Take().Commit(); err != nil {
			t.Fatal(err)
		}
		got := map[string]service.SequenceInfo{}
		answers, requests := 0, 0
		for round := range 80 {
			r.engine.clock.Now += int64(time.Millisecond)
			if round < 50 {
				request := func(sid, subject, payload string) {
					requests++
					r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sid), Subject: []byte(subject), Reply: []byte("answer"), Content: []byte(payload + "\r\n")})
				}
				for range random.IntN(4) {
					request("2:D", "d", "")
				}
				switch random.IntN(10) {
				case 0:
					request(sidAPI, api.Prefix+"STREAM.CREATE.E", `{"name":"E"}`)
				case 1:
					request(sidAPI, api.Prefix+"STREAM.DELETE.E", "")
				}
				disk.badWrite, disk.badSync = random.IntN(10) == 0, random.IntN(10) == 0
			}
			for range 3 {
				r.engine.runTimers()
				r.engine.clock.Now++
			}
			out := r.engine.out.Data
			r.engine.out.Data = nil
			if b := r.engine.Disk.Take(); b != nil {
				if err := b.Commit(); err != nil {
					r.engine.Suspend(out, err)
					_ = r.engine.Disk.Close()
					disk.badWrite, disk.badSync = false, false
					open()
					r.engine.Resume()
					continue
				}
			}
			for len(out) > 0 {
				parser := wire.Parser{Side: wire.FromParticipant}
				var op wire.Op
				n, err := parser.Next(out, &op)
				if err != nil || n == 0 {
					t.Fatal(err)
				}
				out = out[n:]
				if string(op.SID) == "answer" {
					answers++
				}
				a, ok := jsapi.ParseDelivery(op.Reply)
				if !ok {
					continue
				}
				name, last := string(a.Consumer), got[string(a.Consumer)]
				if a.StreamSeq > last.Stream+1 || name == "none" && a.StreamSeq <= last.Stream || name != "durable" && a.ConsumerSeq != last.Consumer+1 {
					t.Fatalf("seed %d, round %d: %s delivers message %d with consumer sequence %d after %+v", seed, round, name, a.StreamSeq, a.ConsumerSeq, last)
				}
				got[name] = service.SequenceInfo{Consumer: a.ConsumerSeq, Stream: max(last.Stream, a.StreamSeq)}
				if round >= 50 || random.IntN(4) > 0 {
					r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: slices.Clone(op.Reply), Reply: []byte("answer"), Content: []byte("\r\n")})
					requests++
				}
			}
		}
		last := r.engine.streams["D"].stored.State().Last
		for _, name := range []string{"none", "explicit", "durable"} {
			if got[name].Stream != last {
				t.Errorf("seed %d: %s has delivered up to message %d of %d", seed, name, got[name].Stream, last)
			}
		}
		if answers != requests {
			t.Errorf("seed %d: %d of %d requests got an answer", seed, answers, requests)
		}
		disk.badWrite, disk.badSync = false, false // Close writes, too
		if err := errors.Join(r.engine.Disk.Close(), dir.Close()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			return
		}
	}
}

// A commit fails that replaces a consumer on disk by one in memory. The stream then has only the new one.
func TestConsumerReplacedInAFailedCommit(t *testing.T) {
	r, fs := newTestEngine(t), vfs.Memory()
	open := func() {
		var err error
		if r.engine.Disk, err = store.Open(store.Config{FS: fs}); err != nil {
			t.Fatal(err)
		}
	}
	open()
	r.api("STREAM.CREATE.D", `{"name":"D"}`)
	r.api("CONSUMER.CREATE.D.c", `{"stream_name":"D","config":{"durable_name":"c"}}`)
	if err := r.engine.Disk.Take().Commit(); err != nil {
		t.Fatal(err)
	}
	r.api("CONSUMER.DELETE.D.c", "")
	r.api("CONSUMER.CREATE.D.c", `{"stream_name":"D","config":{"durable_name":"c","mem_storage":true}}`)
	r.engine.Suspend(nil, io.ErrShortWrite)
	open()
	r.engine.Resume()
	s := r.engine.streams["D"]
	if list := s.consumers.listed(); len(list) != 1 || !list[0].Config.MemoryStorage || s.stored.Consumer("c") != nil {
		t.Errorf("%d consumers, want only the one in memory", len(list))
	}
}
