//go:build slow

package access

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
)

// streams tries JetStream in the account SHOP.
type streams struct {
	t        *testing.T
	owner    *client
	js       jetstream.JetStream // the owner's
	files    jetstream.ObjectStore
	prefixes []string // of the API: without and with the domain
	record   func(s *session, action, outcome string)
}

// A reader receives the messages of a consumer of ORDERS. Its subscription and its pull request outlast the reload.
type reader struct {
	subscription
	consumer string
}

func newStreams(t *testing.T, owner *client, domain string, record func(*session, string, string)) *streams {
	if !owner.isConnected() {
		t.Fatal("the owner's login was refused")
	}
	st := &streams{t: t, owner: owner, prefixes: []string{"$JS.API"}, record: record}
	if domain != "" {
		st.prefixes = append(st.prefixes, "$JS."+domain+".API")
	}
	st.js = st.api(owner, "$JS.API")
	for name, subject := range map[string]string{"ORDERS": "orders.*", "JOBS": "jobs"} {
		_, err := st.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{subject}, Storage: jetstream.MemoryStorage})
		testenv.Must(t, err)
	}
	files, err := st.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files", Storage: jetstream.MemoryStorage})
	testenv.Must(t, err)
	st.files = files
	return st
}

func (st *streams) api(c *client, prefix string) jetstream.JetStream {
	js, err := jetstream.NewWithAPIPrefix(c.Conn, prefix, jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(st.t, err)
	return js
}

func (st *streams) store(subject string) {
	_, err := st.js.Publish(st.t.Context(), subject, []byte(subject))
	testenv.Must(st.t, err)
}

// addConsumer adds a consumer of new messages. Without deliverTo, it is a pull consumer.
func (st *streams) addConsumer(stream, name, deliverTo string) {
	cfg := jetstream.ConsumerConfig{Durable: name, DeliverSubject: deliverTo, DeliverPolicy: jetstream.DeliverNewPolicy, AckWait: time.Hour}
	var err error
	if deliverTo == "" {
		_, err = st.js.CreateConsumer(st.t.Context(), stream, cfg)
	} else {
		_, err = st.js.CreatePushConsumer(st.t.Context(), stream, cfg)
	}
	testenv.Must(st.t, err)
}

func (st *streams) startReaders(s *session) {
	prefixes := st.prefixes[:1] // GUEST has no streams, and so no domain
	if accountOf[s.user] == shop {
		prefixes = st.prefixes
		push := reader{s.subscribe("push." + s.name), s.name + "-push"}
		st.addConsumer("ORDERS", push.consumer, push.subject)
		s.readers = []reader{push}
	}
	for i, prefix := range prefixes {
		pull := reader{s.subscribe(nats.NewInbox()), fmt.Sprint(s.name, "-pull", i)}
		st.addConsumer("ORDERS", pull.consumer, "")
		outcome := s.try(func(context.Context) error {
			return s.PublishRequest(prefix+".CONSUMER.MSG.NEXT.ORDERS."+pull.consumer, pull.subject, []byte(`{"batch":1000}`))
		})
		st.record(s, "pulls with "+prefix, outcome)
		if outcome == succeeded {
			s.readers = append(s.readers, pull)
		} else {
			testenv.Must(st.t, st.js.DeleteConsumer(st.t.Context(), "ORDERS", pull.consumer))
		}
	}
}

func (st *streams) stopReaders(s *session) {
	for _, r := range s.readers {
		testenv.Must(st.t, st.js.DeleteConsumer(st.t.Context(), "ORDERS", r.consumer))
	}
	s.readers = nil
}

func (st *streams) tryConsumers(sessions []*session) {
	for _, s := range sessions {
		if accountOf[s.user] == guest { // at a reload, nats-server loses the pull requests from other accounts
			st.stopReaders(s)
		}
		if s.readers == nil {
			st.startReaders(s)
		}
	}
	for _, subject := range []string{"orders.new", "orders.secret", "orders.last"} {
		st.store(subject)
	}
	for _, s := range sessions {
		for _, r := range s.readers {
			st.tryReader(s, r)
		}
	}
}

// tryReader reads up to "orders.last", and acknowledges that message twice: allow_responses permits only one reply.
func (st *streams) tryReader(s *session, r reader) {
	var last *nats.Msg
	var subjects []string
	isSubscribed := strings.HasPrefix(r.subject, nats.InboxPrefix) // all users may subscribe to inboxes
	handle := func(m *nats.Msg) {
		switch m.Subject {
		case r.subject:
			isSubscribed = true
		case "orders.last":
			last = m
		default:
			subjects = append(subjects, m.Subject)
		}
	}
	st.owner.mustSend(st.t, r.subject) // arrives only if the subscription is permitted
	for _, m := range r.drain() {
		handle(m)
	}
	for isSubscribed && last == nil {
		handle(testenv.Await(st.t, "a message of "+r.consumer, r.messages))
	}
	if last == nil {
		return
	}
	st.record(s, "reads "+r.consumer, strings.Join(subjects, " "))
	st.record(s, "sends in-progress to "+r.consumer, s.request(last.Reply, "+WPI"))
	st.record(s, "sends an ack to "+r.consumer, s.request(last.Reply, "+ACK"))
	st.record(s, "leaves unacked at "+r.consumer, fmt.Sprint(st.unacked("ORDERS", r.consumer)))
}

func (st *streams) unacked(stream, consumer string) int {
	js, err := st.owner.JetStream(nats.MaxWait(testenv.Patience)) // this API has one call for push and pull consumers
	testenv.Must(st.t, err)
	info, err := js.ConsumerInfo(stream, consumer)
	testenv.Must(st.t, err)
	return info.NumAckPending
}

func (st *streams) tryRequests(s *session) {
	for _, subject := range []string{"orders.new", "orders.secret"} {
		st.record(s, "stores "+subject, s.request(subject, ""))
	}
	for _, prefix := range st.prefixes {
		st.record(s, "gets a message with "+prefix, s.request(prefix+".STREAM.MSG.GET.ORDERS", `{"seq":1}`))
	}
}

func (st *streams) tryObjects(s *session) {
	for _, prefix := range st.prefixes {
		name := nats.NewInbox() // a unique name: the rest of a denied operation must not affect the next one
		_, err := st.files.PutString(st.t.Context(), name, "content")
		testenv.Must(st.t, err)
		js := st.api(s.client, prefix)
		var files jetstream.ObjectStore
		outcome := s.try(func(ctx context.Context) (err error) {
			files, err = js.ObjectStore(ctx, "files")
			return err
		})
		st.record(s, "opens the object store with "+prefix, outcome)
		if outcome != succeeded {
			continue
		}
		st.record(s, "gets an object with "+prefix, s.try(func(ctx context.Context) error {
			_, err := files.GetString(ctx, name) // checks the digest
			return err
		}))
		st.record(s, "puts an object with "+prefix, s.try(func(ctx context.Context) error {
			_, err := files.PutString(ctx, name+".copy", "content")
			return err
		}))
		st.record(s, "deletes an object with "+prefix, s.try(func(ctx context.Context) error { return files.Delete(ctx, name) }))
	}
}

// consumeDuring stores, receives and acknowledges messages during a reload. Each must arrive once, and in order.
func (st *streams) consumeDuring(reload func() error) {
	jobs := st.owner.subscribe("push.jobs")
	st.addConsumer("JOBS", "worker", jobs.subject)
	var sequence uint64
	work := func() {
		sequence++
		st.store("jobs")
		m := testenv.Await(st.t, "a job", jobs.messages)
		meta, err := m.Metadata()
		testenv.Must(st.t, err)
		if meta.Sequence.Stream != sequence {
			st.t.Fatalf("received job %d, want %d", meta.Sequence.Stream, sequence)
		}
		testenv.Must(st.t, m.AckSync(nats.AckWait(testenv.Patience)))
	}
	work()
	done := make(chan error, 1)
	go func() { done <- reload() }() // this function waits for it
	for len(done) == 0 && sequence < maxJobs {
		work()
	}
	testenv.Must(st.t, testenv.Await(st.t, "the reload", done))
	work()
	if n := st.unacked("JOBS", "worker"); n != 0 {
		st.t.Errorf("%d acks were lost during the reload", n)
	}
}

// maxJobs keeps the channels of the loggers from overflowing during a slow reload.
const maxJobs = 200
