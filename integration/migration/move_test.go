//go:build slow

package migration_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/auth"
	"vigil/heartbeat"
	"vigil/internal/lab/rig"
	"vigil/internal/move"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// startMove starts vigil move, with times that a slow machine does not exceed.
func (g *growth) startMove(t *testing.T, args ...string) *rig.Program {
	t.Helper()
	return rig.StartProgram(t, nil, "vigil", g.moveArgs(args...)...)
}

func (g *growth) moveArgs(args ...string) []string {
	return append([]string{"move", "--server", g.leaf.url, "--to", "tls://" + g.hubs[1].Addr(), "--to-tlsca", g.caFile,
		"--to-user", "app", "--to-password", "secret", "--within", "relaxed", "--max-pause", "2m", "--timeout", "2m"}, args...)
}

// move runs vigil move, which must succeed, and returns its output.
func (g *growth) move(t *testing.T, args ...string) string {
	t.Helper()
	p := g.startMove(t, args...)
	if status := p.Status(t); status != 0 {
		t.Fatalf("vigil move: exit status %d", status)
	}
	if all := p.Out.String() + p.Err.String(); strings.Contains(all, "% copied") {
		t.Errorf("vigil move shows its progress without a terminal:\n%q", all)
	}
	return p.Out.String()
}

// A terminal shows the progress in one line, which is cleared before the next step is printed.
func (g *growth) testMoveOnTerminal(t *testing.T) {
	screen, terminal := testenv.Terminal(t)
	g.addStream(t, jetstream.StreamConfig{Name: "WATCHED"}, 100)
	p := rig.StartProgramOn(t, terminal, nil, "vigil", g.moveArgs("WATCHED")...)
	testenv.Must(t, terminal.Close())
	shown, _ := io.ReadAll(screen) // fails with EIO when the program has ended
	const want = "100% copied: sequence 100 of 100\r\x1b[KWATCHED: switching"
	if status := p.Status(t); status != 0 || !strings.Contains(string(shown), want) {
		t.Errorf("exit status %d, and the terminal got %q", status, shown)
	}
}

func (g *growth) testMove(t *testing.T, stream string) {
	w := g.newWriter(t, stream, testenv.Pick[uint64](0, 2000, 50_000))
	w.awaitMore(t)
	t.Log("\n" + g.move(t, stream))
	w.check(t, g)
	if out := g.move(t, stream); out != stream+": already moved\n" {
		t.Errorf("the second run printed:\n%s", out)
	}
	_, err := g.broker.UpdateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".*"}})
	if err == nil {
		t.Error("a program has given the broker's stream its subjects again")
	}
}

// The command is killed while the mirror copies, and again while the publisher waits.
func (g *growth) testMoveKilled(t *testing.T) {
	w := g.newWriter(t, "KILLED", 100)
	for _, step := range []string{"copying", "switching"} {
		p := g.startMove(t, "KILLED")
		testenv.Eventually(t, "the step "+step, func() bool { return p.Out.Count(step)+p.Out.Count("moved") > 0 })
		_ = p.Cmd.Process.Kill() // fails only if the move has ended
		<-p.Ended
	}
	g.move(t, "KILLED")
	w.check(t, g)
}

// intercepted is a move.Requester whose requests go to a function.
type intercepted struct {
	move.Requester
	request func(ctx context.Context, subject string, data []byte) (*publisher.Msg, error)
}

func (r intercepted) Request(ctx context.Context, subject string, data []byte) (*publisher.Msg, error) {
	return r.request(ctx, subject, data)
}

// moveOptions returns the options for a move in this process.
func (g *growth) moveOptions(t *testing.T) move.Options {
	t.Helper()
	trust, err := auth.TLS(auth.TLSFiles{CAs: []string{g.caFile}})
	testenv.Must(t, err)
	connect := func(url string, config publisher.Config) move.Requester {
		config.Heartbeat, config.AttemptTimeout = heartbeat.Within(testenv.Patience), testenv.Patience
		p, err := publisher.Connect(t.Context(), url, config)
		testenv.Must(t, err)
		t.Cleanup(func() { _ = p.Close() })
		return p
	}
	return move.Options{
		Broker: connect(g.leaf.url, publisher.Config{}), Cluster: connect(withPassword+g.hubs[2].Addr(), publisher.Config{TLS: trust}),
		Replicas: 3, Timeout: testenv.Patience, MaxPause: testenv.Patience, Print: func(_, line string) { t.Log(line) },
	}
}

// changes matches the subjects of requests that change a stream or a consumer.
var changes = regexp.MustCompile(`\.(CREATE|UPDATE|PAUSE|RESET|DELETE)\.`)

// Each run ends after its first new change, before it gets the answer. So the next run starts from each state that a
// move can leave. The stream has consumers at different positions.
func (g *growth) testMoveInterrupted(t *testing.T) {
	const stream = "INTERRUPTED"
	w := g.newWriter(t, stream, 20)
	consumers := []struct {
		config          jetstream.ConsumerConfig
		acked, received int
		next            uint64
	}{
		{jetstream.ConsumerConfig{Durable: "acked"}, 5, 5, 6},
		{jetstream.ConsumerConfig{Durable: "unacked"}, 3, 7, 4},
		{jetstream.ConsumerConfig{Durable: "unused"}, 0, 0, 1},
		{jetstream.ConsumerConfig{Durable: "late", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 10}, 0, 2, 10},
	}
	for _, c := range consumers {
		consumer, err := g.broker.CreateConsumer(t.Context(), stream, c.config)
		testenv.Must(t, err)
		for i := range c.received {
			if m := nextMessage(t, consumer); i < c.acked {
				testenv.Must(t, m.DoubleAck(t.Context()))
			}
		}
	}
	onlyNew, err := g.broker.CreateConsumer(t.Context(), stream, jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	testenv.Must(t, err)
	firstNew := sequenceOf(t, nextMessage(t, onlyNew))

	o, seen, dead, errDead := g.moveOptions(t), map[string]bool{}, false, errors.New("the process has ended")
	mortal := func(side string, r move.Requester) intercepted {
		return intercepted{r, func(ctx context.Context, subject string, data []byte) (*publisher.Msg, error) {
			if dead {
				return nil, errDead
			}
			answer, err := r.Request(ctx, subject, data)
			onlyChecks := bytes.Contains(data, []byte("checks a permission")) || strings.Contains(subject, ".RESET.") && data == nil ||
				side == "cluster" && strings.Contains(subject, ".PAUSE.") && bytes.Contains(data, []byte("2222-"))
			if key := side + subject + string(data); changes.MatchString(subject) && !onlyChecks && !seen[key] {
				seen[key], dead = true, true
				return nil, errDead
			}
			return answer, err
		}}
	}
	o.Broker, o.Cluster = mortal("broker", o.Broker), mortal("cluster", o.Cluster)
	for err = errDead; errors.Is(err, errDead); {
		dead = false
		err = move.Run(t.Context(), o, []string{stream})
	}
	testenv.Must(t, err)
	t.Logf("interrupted %d times", len(seen))
	w.check(t, g)

	for _, c := range consumers {
		consumer, err := g.cluster.CreateOrUpdateConsumer(t.Context(), stream, c.config) // as a program does at its start
		testenv.Must(t, err)
		if got := sequenceOf(t, nextMessage(t, consumer)); got != c.next {
			t.Errorf("consumer %s continues at %d, want %d", c.config.Durable, got, c.next)
		}
		if _, err := g.broker.Consumer(t.Context(), stream, c.config.Durable); err == nil || !strings.Contains(err.Error(), "was moved") {
			t.Errorf("consumer %s in the broker: %v, want that it is moved", c.config.Durable, err)
		}
	}
	onlyNew, err = g.cluster.Consumer(t.Context(), stream, "new")
	testenv.Must(t, err)
	if got := sequenceOf(t, nextMessage(t, onlyNew)); got != firstNew {
		t.Errorf("consumer new continues at %d, want %d", got, firstNew)
	}
}

func nextMessage(t *testing.T, c jetstream.Consumer) jetstream.Msg {
	t.Helper()
	m, err := c.Next(jetstream.FetchMaxWait(testenv.Patience))
	testenv.Must(t, err)
	return m
}

func sequenceOf(t *testing.T, m jetstream.Msg) uint64 {
	t.Helper()
	meta, err := m.Metadata()
	testenv.Must(t, err)
	return meta.Sequence.Stream
}

// The cluster stops answering when the publisher begins to wait. The broker stores messages again.
func (g *growth) testMoveLosesCluster(t *testing.T) {
	const stream = "LOST"
	w := g.newWriter(t, stream, 20)
	o, silent := g.moveOptions(t), false
	cluster := o.Cluster
	o.Print = func(_, line string) { silent = silent || strings.HasPrefix(line, "switching") }
	o.Cluster = intercepted{o.Cluster, func(ctx context.Context, subject string, data []byte) (*publisher.Msg, error) {
		if silent {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return cluster.Request(ctx, subject, data)
	}}
	o.MaxPause = 300 * time.Millisecond
	testenv.Eventually(t, "the error for the pause", func() bool { // on a slow machine, the mirror can be too late for a switch
		return errors.Is(move.Run(t.Context(), o, []string{stream}), context.DeadlineExceeded)
	})
	w.awaitMore(t)
	g.move(t, stream)
	w.check(t, g)
}

// A message is deleted that the mirror already has. The broker keeps the stream, and the error's remedy works.
func (g *growth) testMoveUndone(t *testing.T) {
	const stream = "UNDONE"
	w := g.newWriter(t, stream, 20)
	origin, err := g.broker.Stream(t.Context(), stream)
	testenv.Must(t, err)
	o, deleted := g.moveOptions(t), false
	o.MaxPause, o.Print = 300*time.Millisecond, func(_, line string) {
		if strings.HasPrefix(line, "switching") && !deleted {
			testenv.Must(t, origin.DeleteMsg(t.Context(), 5))
			deleted = true
		}
	}
	testenv.Eventually(t, "the error for different counts", func() bool { // on a slow machine, a timeout can come first
		err := move.Run(t.Context(), o, []string{stream})
		if err == nil {
			t.Fatal("the stream was moved")
		}
		return errors.Is(err, move.ErrCounts)
	})
	acked := w.awaitMore(t)
	if _, err := origin.GetMsg(t.Context(), acked); err != nil {
		t.Fatalf("the broker does not store new messages: %v", err)
	}
	testenv.Must(t, g.cluster.DeleteStream(t.Context(), stream))
	g.move(t, stream)
	w.awaitMore(t)
}

func (g *growth) testMoveBuckets(t *testing.T) {
	ctx := t.Context()
	values, err := g.broker.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "settings", History: 2, LimitMarkerTTL: time.Hour})
	testenv.Must(t, err)
	for _, key := range []string{"kept", "color", "purged", "color", "color"} {
		_, err := values.PutString(ctx, key, "red")
		testenv.Must(t, err)
	}
	testenv.Must(t, values.Purge(ctx, "purged"))
	objects, err := g.broker.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"})
	testenv.Must(t, err)
	content := bytes.Repeat([]byte("content "), 40_000)
	for range 2 { // the second object replaces the first one's chunks
		_, err = objects.PutBytes(ctx, "file", content)
		testenv.Must(t, err)
	}

	g.move(t, "KV_settings", "OBJ_files")
	if entry, err := values.Get(ctx, "color"); err == nil {
		t.Errorf("an open bucket in the broker still returns %q", entry.Value())
	}
	values, err = g.cluster.KeyValue(ctx, "settings")
	testenv.Must(t, err)
	if revision, err := values.Update(ctx, "color", []byte("blue"), 5); err != nil || revision != 7 {
		t.Errorf("update of revision 5: revision %d, %v; want 7", revision, err)
	}
	// Any replica may answer a get, also one that is not up to date.
	testenv.Eventually(t, "the values", func() bool {
		_, purged := values.Get(ctx, "purged")
		_, kept := values.Get(ctx, "kept")
		return errors.Is(purged, jetstream.ErrKeyNotFound) && kept == nil
	})
	objects, err = g.cluster.ObjectStore(ctx, "files")
	testenv.Must(t, err)
	if got, err := objects.GetBytes(ctx, "file"); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the object has %d bytes, %v; want %d", len(got), err, len(content))
	}
}

func (g *growth) testMoveWarnsOfCopy(t *testing.T) {
	g.addStream(t, jetstream.StreamConfig{Name: "COPIED"}, 1)
	account, err := g.broker.AccountInfo(t.Context())
	testenv.Must(t, err)
	_, err = g.cluster.CreateStream(t.Context(), jetstream.StreamConfig{Name: "COPY",
		Sources: []*jetstream.StreamSource{{Name: "COPIED", Domain: account.Domain}}})
	testenv.Must(t, err)
	if out := g.move(t, "COPIED"); !strings.Contains(out, "warning: the cluster's stream COPY copies") {
		t.Errorf("want a warning for COPY:\n%s", out)
	}
	testenv.Must(t, g.cluster.DeleteStream(t.Context(), "COPY"))
}

// Each stream gets one more message after the move, which must have the next sequence.
func (g *growth) testMoveSpecialStreams(t *testing.T) {
	ctx := t.Context()
	g.addStream(t, jetstream.StreamConfig{Name: "EMPTY"}, 0)
	testenv.Must(t, g.addStream(t, jetstream.StreamConfig{Name: "PURGED"}, 10).Purge(ctx))
	testenv.Must(t, g.addStream(t, jetstream.StreamConfig{Name: "SHORTENED"}, 10).DeleteMsg(ctx, 10))
	g.addStream(t, jetstream.StreamConfig{Name: "FEATURES", FirstSeq: 100, MaxMsgs: 5, MaxAge: time.Hour, AllowAtomicPublish: true,
		SubjectTransform: &jetstream.SubjectTransformConfig{Source: ">", Destination: "stored.>"},
		RePublish:        &jetstream.RePublish{Source: "stored.>", Destination: "again.>"}}, 10)
	newBothWays(t, g.broker.Conn(), g.cluster.Conn()).await(t)
	republished, err := g.cluster.Conn().SubscribeSync("again.>")
	testenv.Must(t, err)

	out := g.move(t, "EMPTY", "PURGED", "SHORTENED", "FEATURES")
	if !strings.Contains(out, "SHORTENED: warning: the messages after sequence 9 were deleted") || strings.Count(out, "warning") != 1 {
		t.Errorf("want one warning, for SHORTENED:\n%s", out)
	}
	for stream, want := range map[string]uint64{"EMPTY": 1, "PURGED": 11, "SHORTENED": 10, "FEATURES": 110} {
		var ack *jetstream.PubAck
		testenv.Eventually(t, "a message for "+stream, func() bool {
			ack, err = g.broker.PublishMsg(ctx, numbered(stream, 11))
			return err == nil
		})
		if ack.Sequence != want {
			t.Errorf("%s: the next sequence is %d, want %d", stream, ack.Sequence, want)
		}
	}
	m, err := republished.NextMsg(testenv.Patience)
	testenv.Must(t, err)
	if m.Subject != "again.FEATURES.new" || string(m.Data) != "11" {
		t.Errorf("republished %q on %s, want only the new message", m.Data, m.Subject)
	}
}

// A move that cannot succeed changes nothing, and its error names the remedy.
func (g *growth) testMoveRefused(t *testing.T) {
	ctx := t.Context()
	g.addStream(t, jetstream.StreamConfig{Name: "GOOD"}, 0)
	g.addStream(t, jetstream.StreamConfig{Name: "QUEUE", Retention: jetstream.WorkQueuePolicy}, 0)
	g.addStream(t, jetstream.StreamConfig{Name: "OVERLAP"}, 0)
	_, err := g.cluster.CreateStream(ctx, jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"OVERLAP.new"}})
	testenv.Must(t, err)
	alone := newLeaf(t, "alone", streamsIn(t, "alone"))
	js, err := jetstream.New(connectTo(t, alone.url), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "GOOD"})
	testenv.Must(t, err)

	for args, words := range map[string]string{
		"GOOD QUEUE":               "nats stream backup",
		"GOOD OVERLAP":             "OTHER stores OVERLAP.new already",
		"GOOD MISSING":             "no such stream",
		"GOOD --replicas 5":        "lower --replicas",
		"GOOD --to-password wrong": "--to-",
	} {
		rig.CheckOneLine(t, g.startMove(t, strings.Fields(args)...), 1, words)
	}
	args := g.moveArgs("GOOD")
	args[slices.Index(args, g.leaf.url)] = alone.url
	rig.CheckOneLine(t, rig.StartProgram(t, nil, "vigil", args...), 1, "leaf connection")
	if _, err := g.cluster.Stream(ctx, "GOOD"); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("the stream in the cluster: %v, want none", err)
	}
}
