//go:build slow

package migration_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
)

// The leaf node has no JetStream API, and the hub's work queue is full. An event reports the refusals. Close counts the
// refused jobs, and those of another publisher are stored when there is space.
func TestFullQueueBehindALeafNode(t *testing.T) {
	t.Parallel()
	const space, jobs = 10, 50
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	listener := server.LeafNodeOpts{Host: "127.0.0.1", Port: testenv.Port(t), AuthTimeout: testenv.Patience.Seconds()}
	hub := natsserver.Start(t, server.Options{ServerName: "hub", LeafNode: listener, JetStream: true, JetStreamDomain: "hub", StoreDir: t.TempDir()})
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(connectTo(t, hub.ClientURL())))
	config := jetstream.StreamConfig{Name: "jobs", Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew, MaxMsgs: space}
	queue := testenv.MustGet[jetstream.Stream](t)(js.CreateStream(ctx, config))
	leaf := newLeaf(t, "leaf", remote(fmt.Sprintf(`url: "nats://127.0.0.1:%d"`, listener.Port)))

	storeUntilRefusal := func() *publisher.Publisher {
		var events eventlog.Log
		pub, err := publisher.Connect(ctx, leaf.url, publisher.Config{Heartbeat: heartbeat.Within(testenv.Patience), OnEvent: events.Add})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = pub.Close() })
		for range jobs {
			testenv.MustGet[*publisher.PendingStore](t)(pub.StoreAsync(ctx, "jobs", nil))
		}
		events.NextThat(t, "a refusal", func(e publisher.Event) bool {
			_, isRefusal := errors.AsType[*publisher.JetStreamError](e.Err)
			return e.Kind == publisher.EventStoreDelayed && isRefusal
		})
		return pub
	}
	wantStored := func(n uint64) {
		t.Helper()
		if got := testenv.MustGet[*jetstream.StreamInfo](t)(queue.Info(ctx)).State.Msgs; got != n {
			t.Errorf("the queue has %d jobs, want %d", got, n)
		}
	}

	err := storeUntilRefusal().Close()
	if left, ok := errors.AsType[*publisher.UnsentError](err); !ok || left.Queued.Plus(left.Unconfirmed).Messages != jobs-space {
		t.Errorf("Close returns %v, want %d jobs that are left", err, jobs-space)
	}
	wantStored(space)

	patient := storeUntilRefusal()
	config.MaxMsgs = -1
	testenv.MustGet[jetstream.Stream](t)(js.UpdateStream(ctx, config))
	testenv.Must(t, patient.Drain(ctx))
	wantStored(space + jobs)
}
