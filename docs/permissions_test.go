//go:build slow

package docs

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// A reader with only the permissions of docs/go.md#connect-and-log-in gets each message, also after a restart of the server.
// A large message changes the requests with which the reader checks the stream's end.
func TestSmallestPermissions(t *testing.T) {
	t.Parallel()
	list := blocks(readFile(t, workerPage), "text")[0]
	anyConsumer, orders := strings.ReplaceAll(list, "billing", "*"), subscriber.FromStream("ORDERS")
	readers := []struct {
		name, subjects string
		option         subscriber.Option
	}{
		{"Durable", list, subscriber.Replay(orders, subscriber.Durable("billing"))},
		{"Workers", list, subscriber.Replay(orders, subscriber.Workers("billing"))},
		{"Replay", anyConsumer, subscriber.Replay(orders, subscriber.FromBeginning())},
		{"without FromStream", anyConsumer + " $JS.API.STREAM.NAMES", subscriber.Replay(subscriber.Durable("billing"))},
	}
	for _, reader := range readers {
		for _, size := range []int{10, 100 << 10} {
			t.Run(fmt.Sprint(reader.name, "/", size), func(t *testing.T) {
				t.Parallel()
				readThroughARestart(t, strings.Fields(reader.subjects), reader.option, make([]byte, size))
			})
		}
	}
}

func readThroughARestart(t *testing.T, allowed []string, option subscriber.Option, data []byte) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	port, dir := testenv.Port(t), t.TempDir()
	startServer := func() *server.Server {
		narrow := &server.Permissions{
			Publish:   &server.SubjectPermission{Allow: allowed},
			Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX.>"}},
		}
		users := []*server.User{{Username: "owner", Password: "x"}, {Username: "reader", Password: "x", Permissions: narrow}}
		return natsserver.Start(t, server.Options{Port: port, JetStream: true, StoreDir: dir, Users: users})
	}
	urlOf := func(user string) string { return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, port) }
	store := func() {
		pub, err := publisher.Connect(ctx, urlOf("owner"), publisher.Config{Heartbeat: heartbeat.Relaxed()})
		testenv.Must(t, err)
		defer pub.Close()
		_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		testenv.Must(t, err)
		_, err = pub.Store(ctx, "orders.new", data)
		testenv.Must(t, err)
	}

	first := startServer()
	store()
	config := subscriber.Config{Heartbeat: heartbeat.Relaxed(), OnEvent: func(e subscriber.Event) { t.Log(e) }}
	sub, err := subscriber.Connect(ctx, urlOf("reader"), config)
	testenv.Must(t, err)
	defer sub.Close()
	handled := make(chan uint64, 10)
	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { handled <- m.Sequence }, option)
	testenv.Must(t, err)
	awaitMessage := func(sequence uint64) {
		for testenv.Await(t, fmt.Sprint("message ", sequence), handled) != sequence {
			// The restart can lose an ack, so the first message may come again.
		}
	}
	awaitMessage(1)

	natsserver.Stop(first)
	second := startServer()
	store()
	awaitMessage(2)
	testenv.Must(t, sub.Drain(ctx))
	testenv.Eventually(t, "the acks", func() bool {
		state, err := second.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Consumer: true})
		testenv.Must(t, err)
		for _, consumer := range state.AccountDetails[0].Streams[0].Consumer {
			if consumer.NumAckPending > 0 {
				return false
			}
		}
		return true
	})
}
