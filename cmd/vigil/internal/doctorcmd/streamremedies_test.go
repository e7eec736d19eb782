//go:build slow

package doctorcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// streamScene is a server with the stream S for jobs.*.
type streamScene struct {
	*testing.T
	server *editableServer
	nc     *nats.Conn
	js     jetstream.JetStream
	stream jetstream.Stream
}

func startStreamScene(t *testing.T, inServer, inAccount string, config jetstream.StreamConfig) *streamScene {
	s := &streamScene{T: t}
	s.server = startEditable(t, "n1", fmt.Sprintf("jetstream {store_dir: %q\n%s}", t.TempDir(), inServer)+accounts("", "jetstream {"+inAccount+"}"))
	s.nc = login(t, s.server.Server, "app", nats.MaxReconnects(-1), nats.ReconnectWait(0))
	s.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(s.nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	config.Name, config.Subjects = "S", []string{"jobs.*"}
	s.stream = s.create(config)
	return s
}

func (s *streamScene) create(config jetstream.StreamConfig) jetstream.Stream {
	return testenv.MustGet[jetstream.Stream](s)(s.js.CreateOrUpdateStream(s.Context(), config))
}

func (s *streamScene) update(change func(*jetstream.StreamConfig)) {
	config := s.stream.CachedInfo().Config
	change(&config)
	s.stream = s.create(config)
}

// consumer creates or updates the consumer c.
func (s *streamScene) consumer(config jetstream.ConsumerConfig) jetstream.Consumer {
	config.Durable = "c"
	return testenv.MustGet[jetstream.Consumer](s)(s.stream.CreateOrUpdateConsumer(s.Context(), config))
}

func (s *streamScene) publish() error {
	_, err := s.js.Publish(s.Context(), "jobs.a", make([]byte, 1000))
	return err
}

// read starts a reader of c, and returns its messages.
func (s *streamScene) read(c jetstream.Consumer, options ...jetstream.PullConsumeOpt) <-chan jetstream.Msg {
	messages := make(chan jetstream.Msg, 100)
	reader := testenv.MustGet[jetstream.ConsumeContext](s)(c.Consume(func(m jetstream.Msg) { messages <- m }, options...))
	s.Cleanup(reader.Stop)
	return messages
}

func (s *streamScene) finish(messages <-chan jetstream.Msg) {
	ctx, cancel := context.WithTimeout(s.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(s, testenv.Await(s, "a message", messages).DoubleAck(ctx))
}

// take gets one message, and neither acknowledges it nor requests more.
func (s *streamScene) take(c jetstream.Consumer, options ...jetstream.FetchOpt) jetstream.Msg {
	return testenv.MustGet[jetstream.Msg](s)(c.Next(append(options, jetstream.FetchMaxWait(testenv.Patience))...))
}

func (s *streamScene) advises(remedy string) {
	s.Helper()
	awaitRemedy(s.T, "jobs.a", monitor(s.server.Server), remedy)
}

func TestRemediesForAFullStream(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a reload of the server's limits")
	purge := func(s *streamScene) { testenv.Must(s, s.stream.Purge(s.Context())) }
	raise := func(s *streamScene) {
		s.update(func(c *jetstream.StreamConfig) { c.MaxMsgs, c.MaxBytes = 100, 100_000 })
	}
	reload := func(s *streamScene) { s.server.edit(s.T, ": 5000", ": 500000").reload(s.T) }
	work := func(s *streamScene) {
		jobs := s.read(s.consumer(jetstream.ConsumerConfig{}))
		for range 3 {
			s.finish(jobs)
		}
	}
	maxMessages, maxBytes := jetstream.StreamConfig{Discard: jetstream.DiscardNew, MaxMsgs: 3}, jetstream.StreamConfig{Discard: jetstream.DiscardNew, MaxBytes: 5000}
	queue := maxMessages
	queue.Retention = jetstream.WorkQueuePolicy
	const limit = "max_file: 5000"
	for name, tc := range map[string]struct {
		stream              jetstream.StreamConfig
		inServer, inAccount string
		remedy              string
		follow              func(*streamScene)
	}{
		"raise max_msgs":  {stream: maxMessages, remedy: "raise that limit", follow: raise},
		"raise max_bytes": {stream: maxBytes, remedy: "raise that limit", follow: raise},
		"purge":           {stream: maxBytes, remedy: "remove messages", follow: purge},
		"finish jobs":     {stream: queue, remedy: "let workers finish jobs", follow: work},
		"raise account's": {inAccount: limit, remedy: "raise that limit", follow: reload},
		"purge account":   {inAccount: limit, remedy: "remove messages", follow: purge},
		"raise server's":  {inServer: limit, remedy: "raise that limit", follow: reload},
		"purge server":    {inServer: limit, remedy: "remove messages", follow: purge},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startStreamScene(t, tc.inServer, tc.inAccount, tc.stream)
			subscribe(t, s.nc, "jobs.a")
			testenv.Eventually(t, "the stream refuses a message", func() bool { return s.publish() != nil })
			s.advises(tc.remedy)
			tc.follow(s)
			testenv.Eventually(t, "the stream stores a message", func() bool { return s.publish() == nil })
			awaitCure(t, "jobs.a", monitor(s.server.Server))
		})
	}
}

// Each scene begins with one message in the stream.
func TestRemediesForStreamsAndConsumers(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "paused consumers and priority groups")
	type config = jetstream.ConsumerConfig
	for name, scene := range map[string]func(*streamScene){
		"no consumer": func(s *streamScene) {
			s.advises("start the program that should read the messages")
			s.finish(s.read(s.consumer(config{})))
		},
		"no pull reader": func(s *streamScene) {
			c := s.consumer(config{})
			s.advises("start the program that reads from it")
			s.finish(s.read(c))
		},
		"no push reader": func(s *streamScene) {
			testenv.MustGet[jetstream.PushConsumer](s)(s.stream.CreatePushConsumer(s.Context(), config{Durable: "c", DeliverSubject: "push"}))
			s.advises("start the program that reads from it")
			received := subscribe(s.T, s.nc, "push")
			testenv.Eventually(s, "a message", func() bool { return received() > 0 })
		},
		"wrong filter": func(s *streamScene) {
			messages := s.read(s.consumer(config{FilterSubject: "jobs.A"}))
			s.advises("correct its filter")
			s.consumer(config{FilterSubject: "jobs.a"})
			testenv.Must(s, s.publish())
			s.finish(messages)
		},
		"paused": func(s *streamScene) {
			messages := s.read(s.consumer(config{PauseUntil: new(time.Now().Add(time.Hour))}))
			s.advises("nats consumer resume S c")
			testenv.MustGet[*jetstream.ConsumerPauseResponse](s)(s.stream.ResumeConsumer(s.Context(), "c"))
			s.finish(messages)
		},
		"acknowledge": func(s *streamScene) {
			messages := s.read(s.consumer(config{MaxAckPending: 1, AckWait: time.Hour}))
			testenv.Must(s, s.publish())
			s.advises("check why its readers do not acknowledge")
			s.finish(messages)
			s.finish(messages)
		},
		"max_ack_pending": func(s *streamScene) {
			messages := s.read(s.consumer(config{MaxAckPending: 1, AckWait: time.Hour}))
			testenv.Await(s, "the first message", messages)
			testenv.Must(s, s.publish())
			s.advises("raise max_ack_pending")
			s.consumer(config{MaxAckPending: 10, AckWait: time.Hour})
			s.finish(messages)
		},
		"more readers": func(s *streamScene) {
			c := s.consumer(config{AckWait: time.Hour})
			s.take(c)
			testenv.Must(s, s.publish())
			s.advises("or add some")
			s.finish(s.read(c))
		},
		"ack_wait": func(s *streamScene) {
			s.take(s.consumer(config{AckWait: time.Millisecond}))
			testenv.Must(s, s.publish())
			s.advises("or raise ack_wait")
			s.consumer(config{AckWait: time.Hour})
		},
		"ordered reader": func(s *streamScene) {
			c := testenv.MustGet[jetstream.Consumer](s)(s.stream.CreateConsumer(s.Context(),
				config{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, InactiveThreshold: time.Hour}))
			s.advises("check whether its reader has ended")
			testenv.Await(s, "a message", s.read(c))
		},
		"pinned": func(s *streamScene) {
			c := s.consumer(config{PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{"g"}, PinnedTTL: time.Hour})
			testenv.Must(s, s.take(c, jetstream.FetchPriorityGroup("g")).Ack())
			messages := s.read(testenv.MustGet[jetstream.Consumer](s)(s.stream.Consumer(s.Context(), "c")), jetstream.PullPriorityGroup("g"))
			testenv.Must(s, s.publish())
			s.advises("nats consumer unpin S c g")
			testenv.Must(s, s.stream.UnpinConsumer(s.Context(), "c", "g"))
			s.finish(messages)
		},
		"overflow": func(s *streamScene) {
			c := s.consumer(config{PriorityPolicy: jetstream.PriorityPolicyOverflow, PriorityGroups: []string{"g"}})
			s.read(c, jetstream.PullPriorityGroup("g"), jetstream.PullMinPending(100))
			s.advises("start a reader without min_pending")
			s.finish(s.read(c, jetstream.PullPriorityGroup("g")))
		},
		"ahead": func(s *streamScene) {
			s.consumer(config{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 100})
			s.advises("run nats consumer rm S c, and restart its reader")
			testenv.Must(s, s.stream.DeleteConsumer(s.Context(), "c"))
			s.finish(s.read(s.consumer(config{})))
		},
		"sealed": func(s *streamScene) {
			s.update(func(c *jetstream.StreamConfig) { c.Sealed = true })
			s.advises("remove the subject from this stream, and add it to another one")
			s.update(func(c *jetstream.StreamConfig) { c.Subjects = nil })
			s.stream = s.create(jetstream.StreamConfig{Name: "NEW", Subjects: []string{"jobs.*"}})
			testenv.Must(s, s.publish())
			s.finish(s.read(s.consumer(config{})))
		},
		"wrong subject": func(s *streamScene) {
			s.update(func(c *jetstream.StreamConfig) { c.Subjects = []string{"Jobs.*"} })
			s.advises("correct its subjects")
			s.update(func(c *jetstream.StreamConfig) { c.Subjects = []string{"jobs.*"} })
			messages := s.read(s.consumer(config{DeliverPolicy: jetstream.DeliverNewPolicy}))
			testenv.Must(s, s.publish())
			s.finish(messages)
		},
		"republished": func(s *streamScene) {
			s.update(func(c *jetstream.StreamConfig) {
				c.RePublish = &jetstream.RePublish{Source: "jobs.*", Destination: "out.{{wildcard(1)}}"}
			})
			s.advises("run vigil doctor out.a")
			awaitMessage(s.T, s.server.Server, "jobs.a", subscribe(s.T, s.nc, "out.a"))
			awaitCure(s.T, "out.a", monitor(s.server.Server))
		},
		"mirror": func(s *streamScene) {
			testenv.Must(s, s.js.DeleteStream(s.Context(), "S"))
			s.stream = s.create(jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "S"}})
			page := connectDoctor(s.T, "", monitor(s.server.Server))
			testenv.Eventually(s, "the mirror's error", func() bool {
				snapshot := testenv.MustGet[*doctor.Snapshot](s)(page.takeSnapshot(s.Context()))
				text := testenv.MustGet[[]byte](s)(json.Marshal(doctor.NewSurvey(snapshot, nil).Overview("", 1)))
				return strings.Contains(string(text), "the server tries again by itself: see nats stream info COPY")
			})
			s.create(jetstream.StreamConfig{Name: "S", Subjects: []string{"jobs.*"}})
			testenv.Must(s, s.publish())
			s.finish(s.read(s.consumer(config{})))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startStreamScene(t, "", "", jetstream.StreamConfig{})
			testenv.Must(t, s.publish())
			scene(s)
			awaitCure(t, "jobs.a", monitor(s.server.Server))
		})
	}
}
