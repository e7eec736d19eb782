//go:build slow

package migration_test

import (
	"context"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// oldPlace is a client of the broker that reads one stream.
type oldPlace struct {
	t       *testing.T
	js      jetstream.JetStream
	legacy  nats.JetStreamContext
	stream  string
	durable string     // a name that no other reader uses
	results chan error // nil for a message
	handled chan error // the first error for the connection's error handler
}

// A read is the part of a program that waits for messages. It passes its results to oldPlace.report.
type read func()

func (p *oldPlace) report(err error) { keepFirst(p.results, err) }

func keepFirst(results chan<- error, err error) {
	select {
	case results <- err:
	default: // the test needs only the first result
	}
}

// repeat returns a read that calls next until it fails.
func (p *oldPlace) repeat(next func() error) read {
	return func() {
		for err := error(nil); err == nil; {
			err = next()
			p.report(err)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

// A pullWay reads from a consumer of package jetstream.
type pullWay func(p *oldPlace, c jetstream.Consumer) read

func byConsume(p *oldPlace, c jetstream.Consumer) read {
	return func() {
		loop, err := c.Consume(func(jetstream.Msg) { p.report(nil) }, jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { p.report(err) }))
		if err != nil {
			p.report(err)
			return
		}
		p.t.Cleanup(loop.Stop) // before the connection is closed: a failed reset would continue
	}
}

func byMessages(p *oldPlace, c jetstream.Consumer) read {
	return func() {
		messages, err := c.Messages()
		if err != nil {
			p.report(err)
			return
		}
		context.AfterFunc(p.t.Context(), messages.Stop)
		p.repeat(func() error { return errorOf(messages.Next()) })()
	}
}

func byNext(p *oldPlace, c jetstream.Consumer) read {
	return p.repeat(func() error { return errorOf(c.Next(jetstream.FetchMaxWait(testenv.Patience))) })
}

func byFetch(p *oldPlace, c jetstream.Consumer) read {
	return p.repeat(func() error {
		batch, err := c.Fetch(1, jetstream.FetchMaxWait(testenv.Patience))
		if err != nil {
			return err
		}
		for range batch.Messages() {
		}
		return batch.Error()
	})
}

// A readWay opens a consumer, a subscription or a bucket.
type readWay func(p *oldPlace) (read, error)

func pulled(isDurable bool, by pullWay) readWay {
	return func(p *oldPlace) (read, error) {
		config := jetstream.ConsumerConfig{MaxAckPending: 10, InactiveThreshold: testenv.Patience}
		if isDurable {
			config.Durable = p.durable
		}
		c, err := p.js.CreateOrUpdateConsumer(p.t.Context(), p.stream, config)
		if err != nil {
			return nil, err
		}
		return by(p, c), nil
	}
}

func inOrder(maxResetAttempts int, by pullWay) readWay {
	return func(p *oldPlace) (read, error) {
		c, err := p.js.OrderedConsumer(p.t.Context(), p.stream, jetstream.OrderedConsumerConfig{NamePrefix: p.durable, MaxResetAttempts: maxResetAttempts})
		if err != nil {
			return nil, err
		}
		return by(p, c), nil
	}
}

func pushedTo(config jetstream.ConsumerConfig) readWay {
	return func(p *oldPlace) (read, error) {
		config := config
		config.DeliverSubject, config.InactiveThreshold = nats.NewInbox(), testenv.Patience
		c, err := p.js.CreateOrUpdatePushConsumer(p.t.Context(), p.stream, config)
		if err != nil {
			return nil, err
		}
		loop, err := c.Consume(func(jetstream.Msg) { p.report(nil) })
		if err == nil {
			p.t.Cleanup(loop.Stop)
		}
		return func() {}, err
	}
}

func subscribed(options ...nats.SubOpt) readWay {
	return func(p *oldPlace) (read, error) {
		return func() {}, errorOf(p.legacy.Subscribe(p.stream+".new", func(*nats.Msg) { p.report(nil) }, options...))
	}
}

func pullSubscribed(p *oldPlace) (read, error) {
	sub, err := p.legacy.PullSubscribe(p.stream+".new", p.durable, nats.MaxAckPending(10))
	return p.repeat(func() error { return errorOf(sub.Fetch(1, nats.MaxWait(testenv.Patience))) }), err
}

// opened returns a way that opens a stream or a bucket, and then uses it.
func opened[T any](open func(jetstream.JetStream, context.Context, string) (T, error), use func(context.Context, T) error) readWay {
	return func(p *oldPlace) (read, error) {
		ctx := p.t.Context()
		v, err := open(p.js, ctx, strings.TrimPrefix(strings.TrimPrefix(p.stream, "KV_"), "OBJ_"))
		return func() {
			if err := use(ctx, v); err != nil {
				p.report(err)
			}
		}, err
	}
}

// Each way to read with nats.go works after a move, or fails. The error names the new place. If nats.go cannot pass
// that text to the reader, the connection's error handler gets it.
func TestMovedReaders(t *testing.T) {
	t.Parallel()
	g := newSmallGrowth(t)
	const works, deleted, inHandler = "", "consumer deleted", "only in the error handler"
	const unused = "unused"
	place := "connect to the cluster at " + strings.Replace(g.hubURL, withPassword, "nats://", 1)
	kv, objects := jetstream.JetStream.KeyValue, jetstream.JetStream.ObjectStore
	// Each way is used three times: running during the move, opened before and read after it, and opened after it. The
	// last one must always get the new place.
	ways := []struct {
		name          string
		open          readWay
		running, idle string
	}{
		{"Consume", pulled(true, byConsume), place, place},
		{"Messages", pulled(true, byMessages), deleted, deleted},
		{"Fetch", pulled(true, byFetch), place, place},
		{"Next", pulled(true, byNext), place, place},
		{"ephemeralConsume", pulled(false, byConsume), place, unused},
		{"ephemeralMessages", pulled(false, byMessages), deleted, unused},
		{"orderedConsume", inOrder(0, byConsume), place, place},
		{"orderedMessages", inOrder(0, byMessages), inHandler, inHandler},
		{"orderedMessagesWithLimit", inOrder(1, byMessages), place, place},
		{"orderedFetch", inOrder(0, byFetch), place, unused}, // nothing could end its attempts: they are those of orderedMessages
		{"orderedFetchWithLimit", inOrder(1, byFetch), place, place},
		{"orderedNextWithLimit", inOrder(1, byNext), place, place},
		{"push", pushedTo(jetstream.ConsumerConfig{Durable: "pushed", MaxAckPending: 10}), works, unused},
		{"pushFlowControl", pushedTo(jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, FlowControl: true, IdleHeartbeat: testenv.Patience}), works, unused},
		{"Subscribe", subscribed(nats.MaxAckPending(10), nats.InactiveThreshold(testenv.Patience)), works, unused},
		{"SubscribeDurable", subscribed(nats.MaxAckPending(10), nats.Durable("subscribed")), works, unused},
		{"SubscribeOrdered", subscribed(nats.OrderedConsumer(), nats.IdleHeartbeat(testenv.Patience)), inHandler, unused},
		{"PullSubscribe", pullSubscribed, place, place},
		{"GetMsg", opened(jetstream.JetStream.Stream, func(ctx context.Context, s jetstream.Stream) error { return errorOf(s.GetMsg(ctx, 1)) }), unused, place},
		{"KV_Get", opened(kv, func(ctx context.Context, b jetstream.KeyValue) error { return errorOf(b.Get(ctx, "k")) }), unused, place},
		{"KV_Keys", opened(kv, func(ctx context.Context, b jetstream.KeyValue) error { return errorOf(b.Keys(ctx)) }), unused, place},
		{"KV_Watch", opened(kv, func(ctx context.Context, b jetstream.KeyValue) error { return errorOf(b.WatchAll(ctx)) }), inHandler, place},
		{"OBJ_Get", opened(objects, func(ctx context.Context, b jetstream.ObjectStore) error { return errorOf(b.Get(ctx, "k")) }), unused, place},
		{"OBJ_List", opened(objects, func(ctx context.Context, b jetstream.ObjectStore) error { return errorOf(b.List(ctx)) }), unused, place},
		{"OBJ_Watch", opened(objects, func(ctx context.Context, b jetstream.ObjectStore) error { return errorOf(b.Watch(ctx)) }), inHandler, place},
	}

	ctx := t.Context()
	streams := []string{"S", "KV_b", "OBJ_b"}
	g.addStream(t, jetstream.StreamConfig{Name: "S", AllowDirect: true}, 0)
	testenv.Must(t, errorOf(g.broker.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b"})))
	testenv.Must(t, errorOf(g.broker.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "b"})))
	var afterMove, checks []func()
	newReader := func(way, use, want string) *oldPlace {
		p := &oldPlace{t: t, stream: "S", durable: way + "-" + use, results: make(chan error, 1), handled: make(chan error, 1)}
		if kind, _, isBucket := strings.Cut(way, "_"); isBucket {
			p.stream = kind + "_b"
		}
		conn := connectTo(t, g.leaf.url, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { keepFirst(p.handled, err) }))
		p.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(conn, jetstream.WithDefaultTimeout(testenv.Patience)))
		p.legacy = testenv.MustGet[nats.JetStreamContext](t)(conn.JetStream(nats.MaxWait(testenv.Patience)))
		checks = append(checks, func() {
			if want == deleted || want == inHandler {
				checkErrorText(t, p.durable, testenv.Await(t, "the handled error of "+p.durable, p.handled), place)
				testenv.Must(t, conn.Flush()) // the connection stays open
			}
			if want == inHandler {
				return
			}
			if err := testenv.Await(t, "the result of "+p.durable, p.results); want != works {
				checkErrorText(t, p.durable, err, want)
			} else if err != nil {
				t.Errorf("%s: %v, want a message", p.durable, err)
			}
		})
		return p
	}
	running := 0
	for _, w := range ways { // each goroutine ends with an error, or with the test
		if w.running != unused {
			go testenv.MustGet[read](t)(w.open(newReader(w.name, "running", w.running)))()
			running++
		}
		if w.idle != unused {
			read := testenv.MustGet[read](t)(w.open(newReader(w.name, "idle", w.idle)))
			afterMove = append(afterMove, func() { go read() })
		}
		late := newReader(w.name, "late", place)
		afterMove = append(afterMove, func() {
			if read, err := w.open(late); err != nil {
				late.report(err)
			} else {
				go read()
			}
		})
	}
	testenv.Eventually(t, "the running readers", func() bool { return g.waitingReaders(t, streams) == running })

	args := append([]string{"move", "--server", g.leaf.url, "--to", g.hubURL, "--replicas", "1", "--within", "relaxed", "--max-pause", "2m"}, streams...)
	if rig.StartProgram(t, nil, "vigil", args...).Status(t) != 0 {
		t.Fatal("vigil move has failed")
	}
	testenv.Must(t, errorOf(g.cluster.PublishMsg(ctx, numbered("S", 1))))
	for _, step := range append(afterMove, checks...) {
		step()
	}
	for _, reader := range []string{"Messages-running", "Messages-idle"} {
		g.leaf.Err.AwaitLine(t, 0, "consumer="+reader+" ", place)
	}
	if n := strings.Count(g.leaf.Err.String(), "consumer=orderedMessages-running_"); n != 1 {
		t.Errorf("the log has %d lines for a reader with several attempts, want 1", n)
	}
}

// waitingReaders returns the number of consumers in the broker that have a pull request or a subscriber.
func (g *smallGrowth) waitingReaders(t *testing.T, streams []string) (n int) {
	for _, name := range streams {
		s, err := g.broker.Stream(t.Context(), name)
		testenv.Must(t, err)
		for info := range s.ListConsumers(t.Context()).Info() {
			if info.NumWaiting > 0 || info.PushBound {
				n++
			}
		}
	}
	return n
}
