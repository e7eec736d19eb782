package subscriber_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// The hub of a leaf node is restarted. Replay and Store report the reason in an event, and continue.
func TestJetStreamIsAway(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	port := testenv.Port(t)
	hubOptions := server.Options{ServerName: "hub", JetStream: true, StoreDir: t.TempDir(), JetStreamDomain: "hub", LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: port}}
	hub := natsserver.Start(t, hubOptions)
	(&streaming{pub: connectPublisher(t, urlOf(hub), publisher.Config{})}).add(t, "ORDERS", nil, "orders")
	leaf := natsserver.Start(t, server.Options{ServerName: "leaf", LeafNode: server.LeafNodeOpts{ReconnectInterval: 100 * time.Millisecond,
		Remotes: []*server.RemoteLeafOpts{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: fmt.Sprint("127.0.0.1:", port)}}}}}})
	ev := new(eventlog.Log)
	sub := connectReplay(t, urlOf(leaf), subscriber.Config{OnEvent: ev.Add})
	pub := from(t, sub)
	testenv.Eventually(t, "the condition", func() bool {
		_, err := pub.Request(within(t), "$JS.hub.API.INFO", nil)
		return err == nil
	})
	s := replaying(t, sub, "orders", subscriber.InDomain("hub"))

	natsserver.Stop(hub)
	t.Log(ev.Next(t, subscriber.EventReplayFailed))
	stored := make(chan error, 1)
	ctx := within(t)
	go func() {
		_, err := pub.Store(ctx, "orders", []byte("0"))
		stored <- err
	}()
	for range 3 { // longer than Store waits on a server without JetStream
		if e := ev.Next(t, publisher.EventStoreDelayed); !strings.Contains(e.String(), "no responders") {
			t.Errorf("the event has no reason: %v", e)
		}
	}
	natsserver.Start(t, hubOptions)
	if err := <-stored; err != nil {
		t.Fatal(err)
	}
	expect(t, s, 0, 1)
}

// Pull requests have no responders while a cluster elects the consumer's leader. Here an import is missing instead.
// An event names both causes. The loop gets no error that early, and continues afterwards.
func TestPullRequestsWithoutResponders(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	file, store, port := filepath.Join(t.TempDir(), "server.conf"), t.TempDir(), testenv.Port(t)
	options := func(canPull bool) *server.Options {
		imports := `{service: {account: STREAMS, subject: "$JS.API.STREAM.>"}, to: "$JS.other.API.STREAM.>"}
			{service: {account: STREAMS, subject: "$JS.API.CONSUMER.CREATE.>"}, to: "$JS.other.API.CONSUMER.CREATE.>"}`
		if canPull {
			imports += "\n" + `{service: {account: STREAMS, subject: "$JS.API.CONSUMER.MSG.NEXT.>"}, to: "$JS.other.API.CONSUMER.MSG.NEXT.>"}`
		}
		text := fmt.Sprintf(`listen: "127.0.0.1:%d"
			jetstream {store_dir: %q}
			accounts {
				STREAMS {jetstream: enabled, users: [{user: owner, password: x}], exports: [{service: "$JS.API.>", response_type: stream}]}
				READERS {users: [{user: reader, password: x}], imports: [%s]}
			}`, port, store, imports)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := server.ProcessConfigFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	b := natsserver.Start(t, *options(false))
	at := func(user string) string { return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, portOf(b)) }
	owner := &streaming{pub: connectPublisher(t, at("owner"), publisher.Config{})}
	owner.add(t, "ORDERS", nil, "orders")
	if _, err := owner.pub.Store(within(t), "orders", []byte("0")); err != nil {
		t.Fatal(err)
	}
	ev := new(eventlog.Log)
	s := replaying(t, connectReplay(t, at("reader"), subscriber.Config{OnEvent: ev.Add}), "orders", subscriber.InDomain("other"), subscriber.FromBeginning())
	if e := ev.Next(t, subscriber.EventReplayFailed); !strings.Contains(e.String(), "does not import") {
		t.Errorf("the event does not name the import: %v", e)
	}
	natsserver.Stop(b)
	natsserver.Start(t, *options(true))
	expect(t, s, 0, 1)
}
