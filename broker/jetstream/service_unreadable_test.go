package jetstream

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// unreadableRig is a broker that can be restarted. Its first stream is BAD, with storedInBad messages and the consumer C.
type unreadableRig struct {
	t       *testing.T
	dir     string
	streams *streamService
	nc      *nats.Conn
	monitor string // the address
	stop    func()
}

const storedInBad = 5

func newUnreadableRig(t *testing.T) *unreadableRig {
	r := &unreadableRig{t: t, dir: t.TempDir()}
	r.start()
	r.want(`$JS.API.STREAM.CREATE.BAD {"name":"BAD","subjects":["bad"],"allow_direct":true,"allow_atomic":true,"max_msgs":5}`, "did_create")
	r.want(`$JS.API.STREAM.CREATE.GOOD {"name":"GOOD"}`, "did_create")
	r.want(`$JS.API.CONSUMER.CREATE.BAD.C {"stream_name":"BAD","config":{"durable_name":"C","ack_policy":"none"}}`, "created")
	for seq := 1; seq <= storedInBad; seq++ {
		r.want("bad x", fmt.Sprintf(`"seq":%d`, seq))
	}
	r.stop()
	return r
}

func (r *unreadableRig) start() {
	log, err := os.Create(filepath.Join(r.dir, "log"))
	testenv.Must(r.t, err)
	r.streams = New(Config{Dir: r.dir, Logger: slog.New(slog.NewTextHandler(log, nil))}).(*streamService)
	r.streams.journalSize = 20_000
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, Participants: []broker.Participant{r.streams}})
	testenv.Must(r.t, err)
	r.monitor = b.MonitorAddr().String()
	r.nc = streamtest.Connect(r.t, b.URL())
	r.stop = sync.OnceFunc(func() {
		r.nc.Close()
		stop(r.t, b)
		testenv.Must(r.t, log.Close())
	})
	r.t.Cleanup(r.stop)
}

// want sends a request, which is a subject and a payload. The answer or the error must contain text, and no path.
func (r *unreadableRig) want(request, text string) {
	r.t.Helper()
	subject, payload, _ := strings.Cut(request, " ")
	m, err := r.nc.Request(subject, []byte(payload), testenv.Patience)
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprint(m.Header, string(m.Data))
	}
	if !strings.Contains(got, text) || strings.Contains(got, storeDirName) {
		r.t.Errorf("%.80s: %s, want %s", request, got, text)
	}
}

// wantStoppedMetric checks the metric of the alert VigilStreamStopped.
func (r *unreadableRig) wantStoppedMetric(value int) {
	r.t.Helper()
	if want := fmt.Sprintf("\nvigil_broker_stream_stopped %d\n", value); !strings.Contains(askMonitor(r.t, r.monitor, "/metrics"), want) {
		r.t.Errorf("/metrics lacks %q", want)
	}
}

// block puts directories in the place of files of BAD. Permissions would not stop root.
func (r *unreadableRig) block(names ...string) (unblock func()) {
	path := func(name string) string { return filepath.Join(r.dir, storeDirName, "streams", "1", name) }
	for _, name := range names {
		testenv.Must(r.t, errors.Join(os.Rename(path(name), filepath.Join(r.dir, name)), os.Mkdir(path(name), 0o700)))
	}
	return func() {
		for _, name := range names {
			testenv.Must(r.t, errors.Join(os.Remove(path(name)), os.Rename(filepath.Join(r.dir, name), path(name))))
		}
	}
}

// checkOthersWork fills the journal several times. It then checks the health, stops the broker, and checks the log.
func (r *unreadableRig) checkOthersWork(logged string) {
	r.t.Helper()
	for seq := 1; seq <= 10; seq++ {
		r.want("GOOD "+strings.Repeat("x", 10_000), fmt.Sprintf(`"seq":%d`, seq))
	}
	if health := r.streams.Health(); health.Problem == "" || health.Down {
		r.t.Errorf("health: %+v", health)
	}
	r.wantStoppedMetric(1)
	r.stop()
	log, err := os.ReadFile(filepath.Join(r.dir, "log"))
	testenv.Must(r.t, err)
	if text := string(log); strings.Count(text, "level=ERROR") != 1 || !strings.Contains(text, logged) {
		r.t.Errorf("want one error with %s; the log has:\n%s", logged, text)
	}
}

// checkNotServed checks the health, stops the broker, and checks the log.
func (r *unreadableRig) checkNotServed(logged string) {
	r.t.Helper()
	health := r.streams.Health()
	r.wantStoppedMetric(1)
	r.stop()
	log, err := os.ReadFile(filepath.Join(r.dir, "log"))
	testenv.Must(r.t, err)
	if !strings.Contains(health.Problem, "not served") || health.Down || !strings.Contains(string(log), logged) {
		r.t.Errorf("health: %+v; want %q in the log:\n%s", health, logged, log)
	}
}

// checkAllAreBack starts the broker, and receives all messages of BAD from its consumer.
func (r *unreadableRig) checkAllAreBack() {
	r.t.Helper()
	r.checkAreBack(storedInBad)
}

// checkAreBack is like checkAllAreBack, if BAD has only its last n messages.
func (r *unreadableRig) checkAreBack(n int) {
	r.t.Helper()
	r.start()
	r.want("$JS.API.STREAM.INFO.BAD", fmt.Sprintf(`"last_seq":%d`, storedInBad))
	r.want("$JS.API.STREAM.INFO.BAD", fmt.Sprintf(`"messages":%d,`, n))
	for range n {
		r.want("$JS.API.CONSUMER.MSG.NEXT.BAD.C", "]x")
	}
	if health := r.streams.Health(); health.Problem != "" {
		r.t.Errorf("health after the restart: %+v", health)
	}
	r.wantStoppedMetric(0)
}

// Whichever operation finds that a file cannot be read, it fails, and only its stream stops.
func TestUnreadableMessages(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	stopped, noResponders := api.ErrUnreadable.Description, nats.ErrNoResponders.Error()
	for name, c := range map[string]struct{ request, answer string }{
		"get":        {`$JS.API.STREAM.MSG.GET.BAD {"seq":1}`, stopped},
		"direct get": {`$JS.API.DIRECT.GET.BAD {"seq":1}`, noResponders},
		"batch":      {`$JS.API.DIRECT.GET.BAD {"seq":1,"batch":2}`, noResponders},
		"last":       {`$JS.API.DIRECT.GET.BAD {"multi_last":["bad"]}`, noResponders},
		"pull":       {"$JS.API.CONSUMER.MSG.NEXT.BAD.C", "408"},
		"purge":      {`$JS.API.STREAM.PURGE.BAD {"keep":2}`, stopped},
		"limit":      {"bad y", stopped},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newUnreadableRig(t)
			unblock := r.block("0")
			r.start()
			r.want(c.request, c.answer)
			r.want("bad y", stopped)
			r.want("$JS.API.STREAM.DELETE.BAD", stopped)
			r.want(`$JS.API.STREAM.CREATE.BAD {"name":"BAD"}`, stopped)
			r.want(`$JS.API.STREAM.CREATE.NEW {"name":"NEW","subjects":["bad"]}`, "overlap")
			r.checkOthersWork(filepath.Join("streams", "1", "0"))
			unblock()
			if name == "purge" { // the start completes it, because it could be half done
				r.checkAreBack(2)
			} else {
				r.checkAllAreBack()
			}
		})
	}
}

func TestUnreadableState(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	r := newUnreadableRig(t)
	unblock := r.block("state")
	r.start()
	r.want("bad y", api.ErrUnreadable.Description)
	r.want(`$JS.API.STREAM.CREATE.NEW {"name":"NEW","republish":{"src":"NEW","dest":"bad"}}`, "did_create")
	r.want("NEW x", `"seq":1`)
	r.want(`$JS.API.STREAM.LIST {"subject":"bad"}`, `"total":0`)
	r.checkOthersWork("stream=BAD")
	unblock()

	unblock = r.block("state", "state.copy")
	r.start()
	r.want(`$JS.API.STREAM.CREATE.BAD {"name":"BAD"}`, "did_create")
	r.want("BAD y", `"seq":1`)
	r.want("GOOD x", `"seq":11`)
	r.stop()
	unblock()

	// The older stream is kept until the newer one with its name is deleted.
	r.start()
	r.want("BAD y", `"seq":2`)
	r.checkNotServed("a newer stream has the same name")
	r.start()
	r.want("$JS.API.STREAM.DELETE.BAD", `"success":true`)
	r.stop()
	r.checkAllAreBack()
}

func TestHealthWithDamagedStates(t *testing.T) {
	t.Parallel()
	for logged, damage := range map[string]func(string) error{
		"state is damaged": func(file string) error { return os.Truncate(file, 20) },
		"has no state":     os.Remove,
	} {
		r := newUnreadableRig(t)
		dir := filepath.Join(r.dir, storeDirName, "streams", "1")
		testenv.Must(r.t, errors.Join(damage(filepath.Join(dir, "state")), damage(filepath.Join(dir, "state.copy"))))
		for range 2 {
			r.start()
			r.want("GOOD x", `"seq":`)
			r.checkNotServed(logged)
		}
		testenv.Must(r.t, os.RemoveAll(dir))
		r.start()
		if health := r.streams.Health(); health.Problem != "" {
			t.Errorf("health without the directory: %+v", health)
		}
		r.wantStoppedMetric(0)
	}
}

func TestUndecodableConsumer(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	r := newUnreadableRig(t)
	change := func(f func(*store.Stream)) {
		dir, err := vfs.Dir(filepath.Join(r.dir, storeDirName))
		testenv.Must(r.t, err)
		disk, err := store.Open(store.Config{FS: dir})
		testenv.Must(r.t, err)
		f(disk.Streams()[broker.GlobalAccount+"/BAD"])
		testenv.Must(r.t, errors.Join(disk.Close(), dir.Close()))
	}
	change(func(st *store.Stream) { st.PutConsumer("D", []byte("not JSON")) })
	r.start()
	r.want("bad y", api.ErrUnreadable.Description)
	r.checkOthersWork("consumer D")
	change(func(st *store.Stream) { st.RemoveConsumer("D") })
	r.checkAllAreBack()
}

// A mirror must not take a failed read for a missing message.
func TestMirrorOfUnreadable(t *testing.T) {
	t.Parallel()
	for _, start := range []string{"", `,"opt_start_time":"2020-01-01T00:00:00Z"`} {
		r := newUnreadableRig(t)
		unblock := r.block("0")
		r.start()
		r.want(`$JS.API.STREAM.CREATE.M {"name":"M","mirror":{"name":"BAD"`+start+`}}`, "did_create")
		r.checkOthersWork("stream=BAD")
		unblock()
		r.checkAllAreBack()

		js, err := jetstream.New(r.nc)
		testenv.Must(r.t, err)
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		c, err := js.CreateConsumer(ctx, "M", jetstream.ConsumerConfig{})
		cancel()
		testenv.Must(r.t, err)
		for range storedInBad {
			_, err := c.Next(jetstream.FetchMaxWait(testenv.Patience))
			testenv.Must(r.t, err)
		}
	}
}
