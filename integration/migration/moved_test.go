//go:build slow

package migration_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/heartbeat"
	"vigil/internal/lab/rig"
	"vigil/internal/move"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// smallGrowth is a growth with one nats-server, whose account allows 100 unacked messages for a consumer.
type smallGrowth struct {
	growth
	hubURL string
}

// leafSubjects are the permissions of the leaf connection. They allow only a part of $JS.>.
const leafSubjects = `["*", "*.*", "_INBOX.>", "$KV.>", "$O.>", "$JS.*.API.>", "$JSC.R.>", "$JS.M.>", "$JS.ACK.>", "$JS.FC.>"]`

func newSmallGrowth(t *testing.T) *smallGrowth {
	natsserver.Need(t, "2.14", "vigil move")
	leafAddr := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	o, err := server.ProcessConfigFile(writeConfig(t, fmt.Sprintf(`server_name: hub, leafnodes { listen: %q }
		jetstream { store_dir: %q, domain: hub }
		accounts { APP { jetstream { max_ack_pending: 100 }, users: [ { user: app, password: secret },
			{ user: edge, password: secret, permissions { publish: %[3]s, subscribe: %[3]s } },
			{ user: limited, password: secret, permissions { publish { deny: "$JS.API.STREAM.UPDATE.>" } } } ] } }`, leafAddr, t.TempDir(), leafSubjects)))
	testenv.Must(t, err)
	g := &smallGrowth{hubURL: strings.Replace(natsserver.Start(t, *o).ClientURL(), "nats://", withPassword, 1)}
	g.leaf = newLeaf(t, "leaf", streamsIn(t, "vigil")+remote(fmt.Sprintf("url: %q", "nats://edge:secret@"+leafAddr)))
	g.broker, err = jetstream.New(connectTo(t, g.leaf.url), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	g.cluster, err = jetstream.New(connectTo(t, g.hubURL), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	newBothWays(t, g.broker.Conn(), g.cluster.Conn()).await(t)
	return g
}

func TestMoveConsumers(t *testing.T) {
	t.Parallel()
	g := newSmallGrowth(t)
	t.Run("refused before the switch", g.testRefusedEarly)
	t.Run("no permission to switch", g.testNoPermission)
	t.Run("refused after the switch", g.testRefusedLate)
	t.Run("a program waits in the cluster", g.testWaitsEarly)
	t.Run("updated during the copy", g.testUpdatedInCopy)
	t.Run("start time", g.testStartTime)
	t.Run("readers at the old place", g.testReaders)
}

// run moves a stream, and calls onLine with each line of the output.
func (g *smallGrowth) run(t *testing.T, stream string, onLine func(string)) error {
	connect := func(url string) *publisher.Publisher {
		p, err := publisher.Connect(t.Context(), url, publisher.Config{Heartbeat: heartbeat.Within(testenv.Patience), AttemptTimeout: testenv.Patience})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = p.Close() })
		return p
	}
	return move.Run(t.Context(), move.Options{Broker: connect(g.leaf.url), Cluster: connect(g.hubURL), Replicas: 1, Timeout: testenv.Patience, MaxPause: testenv.Patience,
		Print: func(_, line string) { t.Log(line); onLine(line) }}, []string{stream})
}

func (g *smallGrowth) putConsumer(t *testing.T, stream, name string, maxAckPending int) jetstream.Consumer {
	t.Helper()
	c, err := g.broker.CreateOrUpdateConsumer(t.Context(), stream, jetstream.ConsumerConfig{Durable: name, MaxAckPending: maxAckPending})
	testenv.Must(t, err)
	return c
}

// checkNext checks the sequence of the next message of a consumer in the cluster.
func (g *smallGrowth) checkNext(t *testing.T, stream, name string, want uint64) {
	t.Helper()
	c, err := g.cluster.Consumer(t.Context(), stream, name)
	testenv.Must(t, err)
	if got := sequenceOf(t, nextMessage(t, c)); got != want {
		t.Errorf("%s continues at %d, want %d", name, got, want)
	}
}

func checkErrorText(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: error %v, want %q", what, err, want)
	}
}

// The stream has consumer_limits that the mirror's consumer must not violate.
func (g *smallGrowth) testRefusedEarly(t *testing.T) {
	const stream = "EARLY"
	g.addStream(t, jetstream.StreamConfig{Name: stream, ConsumerLimits: jetstream.StreamConsumerLimits{MaxAckPending: 500, InactiveThreshold: time.Hour}}, 3)
	g.putConsumer(t, stream, "a", 10)
	g.putConsumer(t, stream, "b", 500)
	checkErrorText(t, "the move", g.run(t, stream, func(string) {}), "not switched: the cluster refuses the consumer b")
	mirror, err := g.cluster.Stream(t.Context(), stream)
	testenv.Must(t, err)
	if info := mirror.CachedInfo(); info.Config.Mirror == nil || info.State.Consumers > 0 {
		t.Errorf("the cluster has %+v, want a mirror without consumers", info)
	}
	g.putConsumer(t, stream, "b", 10)
	testenv.Must(t, g.run(t, stream, func(string) {}))
	g.checkNext(t, stream, "b", 1)
}

// The message at a consumer's start time is deleted, and earlier ones are not.
func (g *smallGrowth) testStartTime(t *testing.T) {
	const stream = "TIMED"
	ctx := t.Context()
	origin := g.addStream(t, jetstream.StreamConfig{Name: stream}, 0)
	for n := range uint64(5) { // one at a time, so that each has a time of its own
		_, err := g.broker.PublishMsg(ctx, numbered(stream, n+1))
		testenv.Must(t, err)
	}
	third, err := origin.GetMsg(ctx, 3)
	testenv.Must(t, err)
	_, err = origin.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "a", MaxAckPending: 10, DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &third.Time,
	})
	testenv.Must(t, err)
	testenv.Must(t, origin.DeleteMsg(ctx, 3))
	testenv.Must(t, g.run(t, stream, func(string) {}))
	g.checkNext(t, stream, "a", 4)
}

// The second move shows that the mirror's consumer works with a low inactive_threshold.
func (g *smallGrowth) testNoPermission(t *testing.T) {
	const stream = "DENIED"
	g.addStream(t, jetstream.StreamConfig{Name: stream, ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: 3 * time.Second}}, 3)
	limited := *g
	limited.hubURL = strings.Replace(g.hubURL, "app:", "limited:", 1)
	checkErrorText(t, "the move", limited.run(t, stream, func(string) {}), "STREAM.UPDATE")
	if ack, err := g.broker.PublishMsg(t.Context(), numbered(stream, 4)); err != nil || ack.Domain != "vigil" {
		t.Errorf("the next message: %+v, %v; want that the broker stores it", ack, err)
	}
	testenv.Must(t, g.run(t, stream, func(string) {}))
}

func (g *smallGrowth) testUpdatedInCopy(t *testing.T) {
	config := g.addStream(t, jetstream.StreamConfig{Name: "UPDATED"}, 3).CachedInfo().Config
	config.NoAck = true
	err := g.run(t, "UPDATED", func(line string) {
		if strings.HasPrefix(line, "copying") {
			updateStream(t, g.broker, config)
		}
	})
	checkErrorText(t, "the move", err, "no_ack cannot be moved")
}

// A program has changed to the cluster too early, so its consumer expires in the broker.
func (g *smallGrowth) testWaitsEarly(t *testing.T) {
	ctx, out := t.Context(), ""
	origin := g.addStream(t, jetstream.StreamConfig{Name: "EAGER"}, 3)
	_, err := origin.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "a", MaxAckPending: 10, InactiveThreshold: time.Hour})
	testenv.Must(t, err)
	testenv.Must(t, g.run(t, "EAGER", func(line string) {
		out += line
		if !strings.HasPrefix(line, "switching") {
			return
		}
		nc := g.cluster.Conn()
		testenv.Must(t, nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.EAGER.a", nc.NewRespInbox(), nil))
		testenv.Eventually(t, "the pull request", func() bool {
			c, err := g.cluster.Consumer(ctx, "EAGER", "a")
			return err == nil && c.CachedInfo().NumWaiting > 0
		})
		testenv.Must(t, origin.DeleteConsumer(ctx, "a"))
	}))
	if _, err := g.cluster.Consumer(ctx, "EAGER", "a"); err != nil || !strings.Contains(out, "consumer a as paused") {
		t.Errorf("want that the consumer stays, and is named: %v; %s", err, out)
	}
}

// Consumers are created and deleted after the last check.
func (g *smallGrowth) testRefusedLate(t *testing.T) {
	const stream = "LATE"
	ctx := t.Context()
	g.addStream(t, jetstream.StreamConfig{Name: stream}, 3)
	g.putConsumer(t, stream, "deleted", 10)
	var refused jetstream.Consumer
	err := g.run(t, stream, func(line string) {
		if strings.HasPrefix(line, "switching") {
			refused = g.putConsumer(t, stream, "a", 500)
			g.putConsumer(t, stream, "b", 10)
			testenv.Must(t, g.broker.DeleteConsumer(ctx, stream, "deleted"))
		}
	})
	checkErrorText(t, "the move", err, "not moved: a: ")
	g.checkNext(t, stream, "b", 1)
	testenv.Must(t, nextMessage(t, refused).DoubleAck(ctx)) // it is not paused
	g.putConsumer(t, stream, "a", 10)
	testenv.Must(t, g.run(t, stream, func(string) {}))
	g.checkNext(t, stream, "a", 2)
	if _, err := g.cluster.Consumer(ctx, stream, "deleted"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("the deleted consumer in the cluster: %v, want none", err)
	}
}

func (g *smallGrowth) testReaders(t *testing.T) {
	const stream, subject = "READ", "READ.new"
	ctx := t.Context()
	place := "connect to the cluster at " + strings.Replace(g.hubURL, withPassword, "nats://", 1) + ", or use the JetStream domain hub"
	origin := g.addStream(t, jetstream.StreamConfig{Name: stream, AllowDirect: true}, 0)
	bucket, err := g.broker.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "read"})
	testenv.Must(t, err)
	running := map[string]chan error{"durable": make(chan error, 1), "ordered": make(chan error, 1), "push": make(chan error, 1), "Replay": make(chan error, 1)}
	keepMoved := func(reader string, err error) {
		if strings.Contains(err.Error(), place) && len(running[reader]) == 0 {
			running[reader] <- err
		}
	}

	durable := g.putConsumer(t, stream, "billing", 10)
	ordered, err := origin.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{MaxResetAttempts: 1})
	testenv.Must(t, err)
	var loops []jetstream.ConsumeContext
	for name, c := range map[string]jetstream.Consumer{"durable": durable, "ordered": ordered} {
		consuming, err := c.Consume(func(jetstream.Msg) {}, jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { keepMoved(name, err) }))
		testenv.Must(t, err)
		loops = append(loops, consuming)
	}
	legacyConn := connectTo(t, g.leaf.url, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { keepMoved("push", err) }))
	legacy, err := legacyConn.JetStream(nats.MaxWait(testenv.Patience))
	testenv.Must(t, err)
	_, err = legacy.SubscribeSync(subject, nats.OrderedConsumer(), nats.IdleHeartbeat(200*time.Millisecond)) // as the watcher of a bucket
	testenv.Must(t, err)
	pushed, err := legacy.SubscribeSync(subject, nats.MaxAckPending(10), nats.InactiveThreshold(testenv.Patience), nats.IdleHeartbeat(testenv.Patience))
	testenv.Must(t, err)
	_, err = legacyConn.Request("$JS.API.CONSUMER.CREATE.READ.mirror", []byte(`{"stream_name":"READ","config":{"direct":true,"deliver_subject":"mirrored","inactive_threshold":600000000000}}`), testenv.Patience)
	testenv.Must(t, err)
	_, err = legacy.ConsumerInfo(stream, "mirror")
	testenv.Must(t, err)
	sub, err := subscriber.Connect(ctx, g.leaf.url, subscriber.Config{Heartbeat: heartbeat.Within(testenv.Patience), OnEvent: func(e subscriber.Event) {
		if e.Kind == subscriber.EventReplayFailed {
			keepMoved("Replay", e.Err)
		}
	}})
	testenv.Must(t, err)
	defer sub.Close()
	_, err = sub.Subscribe(subject, subscriber.Replay())
	testenv.Must(t, err)

	if p := rig.StartProgram(t, nil, "vigil", "move", "--server", g.leaf.url, "--to", g.hubURL, "--replicas", "1", "--within", "relaxed", "--max-pause", "2m", stream, "KV_read"); p.Status(t) != 0 {
		t.Fatal("vigil move has failed")
	}
	for reader, failed := range running {
		testenv.Await(t, "the error of the reader "+reader, failed)
	}
	_, err = g.cluster.Publish(ctx, subject, nil)
	testenv.Must(t, err)
	m, err := pushed.NextMsg(testenv.Patience)
	testenv.Must(t, err)
	testenv.Must(t, m.AckSync(nats.AckWait(testenv.Patience)))

	errOf := func(_ any, err error) error { return err }
	tryAll := func() {
		reopened, err := g.broker.KeyValue(ctx, "read")
		testenv.Must(t, err)
		for what, err := range map[string]error{
			"create":         errOf(g.broker.CreateOrUpdateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: "billing"})),
			"look up":        errOf(g.broker.Consumer(ctx, stream, "billing")),
			"of a mirror":    errOf(legacy.ConsumerInfo(stream, "mirror")),
			"pull":           errOf(durable.Next(jetstream.FetchMaxWait(testenv.Patience))),
			"ordered":        errOf(origin.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})),
			"by subject":     errOf(legacy.PullSubscribe(subject, "billing")),
			"direct get":     errOf(bucket.Get(ctx, "key")),
			"get":            errOf(reopened.Get(ctx, "key")),
			"watch":          errOf(reopened.WatchAll(ctx)),
			"Replay durable": errOf(sub.Subscribe(subject, subscriber.Replay(subscriber.Durable("billing")))),
			"Replay by name": errOf(sub.Subscribe(subject, subscriber.Replay(subscriber.FromStream(stream)))),
		} {
			checkErrorText(t, what, err, place)
		}
	}
	tryAll()
	for _, loop := range loops { // after the restart, Stop could wait 10 s for a lost request
		loop.Stop()
	}
	g.leaf.restart(t)
	for _, conn := range []*nats.Conn{g.broker.Conn(), legacyConn} {
		testenv.Eventually(t, "the reconnect", func() bool { return conn.Stats().Reconnects > 0 && conn.IsConnected() })
	}
	testenv.Eventually(t, "the subscriber's reconnect", func() bool { return sub.Report().Stats.Reconnects > 0 })
	tryAll()
}
