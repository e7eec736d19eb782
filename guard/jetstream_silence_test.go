package guard_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

const healthyInfo = `{"stream_name":"S","name":"c","config":{"max_waiting":2},"num_waiting":1}`

// fakeJetStream imitates the API of JetStream. An empty answer is not sent.
type fakeJetStream struct {
	info, account string          // info is the answer after the consumers have started
	pull          nats.MsgHandler // nil means no responders
}

// These values of account make the server deny a request.
const (
	deniesAccount = "deny api.INFO"
	deniesStream  = "deny api.STREAM.INFO.S"
)

func ignore(*nats.Msg) {}

// consume starts n consumers with a heartbeat of 500 ms.
func (f fakeJetStream) consume(t *testing.T, n int, handler jetstream.MessageHandler) *record {
	t.Cleanup(func() { time.Sleep(5 * time.Second) }) // nothing waits for nats.go's calls of the error handlers
	var cfg natstest.Config
	denied, hasDenial := strings.CutPrefix(f.account, "deny ")
	if hasDenial {
		f.account = ""
		limits := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{denied}}}
		cfg.Server = func(o *server.Options) {
			o.NoAuthUser = "app"
			o.Users = []*server.User{{Username: "app", Permissions: limits}}
		}
	}
	nc, r := connectInMemory(t, natstest.Start(t, cfg), guard.Config{})
	testenv.Must(t, nc.Publish("api.STREAM.INFO.S", nil)) // for deniesStream
	subscribe := testenv.MustGet[*nats.Subscription](t)
	answer := func(subject, data string) *nats.Subscription {
		return subscribe(nc.Subscribe(subject, func(m *nats.Msg) {
			if data != "" {
				_ = m.Respond([]byte(data))
			}
		}))
	}
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.NewWithAPIPrefix(nc, "api"))
	atStart := answer("api.CONSUMER.INFO.>", healthyInfo)
	consumer := testenv.MustGet[jetstream.Consumer](t)(js.Consumer(t.Context(), "S", "c"))
	testenv.Must(t, atStart.Unsubscribe())
	answer("api.CONSUMER.INFO.>", f.info)
	answer("api.INFO", f.account)
	if f.pull != nil {
		subscribe(nc.Subscribe("api.CONSUMER.MSG.>", f.pull))
	}
	for range n {
		running := testenv.MustGet[jetstream.ConsumeContext](t)(consumer.Consume(handler,
			jetstream.PullHeartbeat(500*time.Millisecond), guard.ConsumeErrHandler(nc, nil)))
		t.Cleanup(running.Stop)
	}
	return r
}

// A silence as long as an election keeps the connection. A longer one closes it once, unless it has another cause.
func TestSilentConsumers(t *testing.T) {
	testenv.NeedAll(t)
	requests := map[string]int{} // of each consumer
	for name, tc := range map[string]struct {
		fakeJetStream
		closes int
	}{
		"requests are lost":          {fakeJetStream{healthyInfo, "{}", ignore}, 1},
		"the server is cut off":      {fakeJetStream{"", "", nil}, 1},
		"no leader":                  {fakeJetStream{"", "{}", ignore}, 0},
		"no permission to check":     {fakeJetStream{"", deniesAccount, ignore}, 0},
		"another request was denied": {fakeJetStream{"", deniesStream, nil}, 1},
		"a replica answers":          {fakeJetStream{`{"name":"c","cluster":{"name":"east"}}`, "{}", ignore}, 0},
		"deleted":                    {fakeJetStream{`{"error":{"code":404,"err_code":10014}}`, "", nil}, 0},
		"too many requests":          {fakeJetStream{`{"name":"c","config":{"max_waiting":2},"num_waiting":2}`, "{}", ignore}, 0},
		"messages between the misses": {fakeJetStream{healthyInfo, "{}", func(m *nats.Msg) {
			requests[m.Reply]++
			if requests[m.Reply]%7 == 0 {
				_ = m.Respond([]byte("job"))
			}
		}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := tc.consume(t, 3, func(jetstream.Msg) {})
				time.Sleep(15 * time.Second)
				early := r.count(connection.EventLost)
				time.Sleep(55 * time.Second)
				if early > 0 || r.count(connection.EventLost) != tc.closes {
					t.Errorf("want %d closed connections, and none within 15 s:\n%v", tc.closes, r)
				}
			})
		})
	}
}

// A member of a deliver group gets no heartbeats while the server sends them to the others.
func TestSilentPushConsumer(t *testing.T) {
	const info = `{"name":"c","config":{"deliver_subject":"d","deliver_group":"g","idle_heartbeat":5000000000}}`
	synctest.Test(t, func(t *testing.T) {
		nc, r := connectInMemory(t, natstest.Start(t), guard.Config{})
		testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("api.>", func(m *nats.Msg) { _ = m.Respond([]byte(info)) }))
		js := testenv.MustGet[jetstream.JetStream](t)(jetstream.NewWithAPIPrefix(nc, "api"))
		consumer := testenv.MustGet[jetstream.PushConsumer](t)(js.PushConsumer(t.Context(), "S", "c"))
		var misses atomic.Int64
		onError := guard.ConsumeErrHandler(nc, func(_ jetstream.ConsumeContext, err error) {
			if errors.Is(err, jetstream.ErrNoHeartbeat) {
				misses.Add(1)
			}
		})
		running := testenv.MustGet[jetstream.ConsumeContext](t)(consumer.Consume(func(jetstream.Msg) {}, onError))
		defer running.Stop()
		time.Sleep(55 * time.Second)
		if misses.Load() != 5 || r.count(connection.EventLost) > 0 {
			t.Errorf("%d misses, want 5 and no closed connection:\n%v", misses.Load(), r)
		}
	})
}

// nats.go reports misses while heartbeats wait for a slow handler.
func TestMissesOfASlowHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, _ := connectInMemory(t, natstest.Start(t), guard.Config{})
		sub := testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("jobs", func(*nats.Msg) { <-t.Context().Done() }))
		testenv.Must(t, nc.Publish("jobs", nil))
		testenv.Must(t, nc.Flush())
		for _, known := range []*nats.Subscription{sub, nil} {
			report := guard.SpacedConsumerErrors(nc, known)
			for range 3 {
				if report(jetstream.ErrNoHeartbeat) {
					t.Fatal("the connection was closed")
				}
			}
		}
	})
}

// Without the consumer's subscription, any message may be one of the consumer.
func TestSeparateMissesOfAnUnknownConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, _ := connectInMemory(t, natstest.Start(t), guard.Config{})
		testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("jobs"))
		report := guard.SpacedConsumerErrors(nc, nil)
		for range 3 {
			testenv.Must(t, nc.Publish("jobs", nil))
			testenv.Must(t, nc.Flush())
			if report(jetstream.ErrNoHeartbeat) {
				t.Fatal("the connection was closed")
			}
		}
	})
}
