package subscriber_test

import (
	"fmt"
	"net/url"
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
