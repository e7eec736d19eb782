package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestReplies(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		pub := connect(t, url, publisher.Config{})
		const n = 20
		for i := range n {
			responder(t, url, "who", func(m *subscriber.Msg) {
				err := m.Respond(context.Background(), fmt.Append(nil, string(m.Data), i))
				if err != nil && !errors.Is(err, subscriber.ErrClosed) { // the last are not waited for
					t.Error(err)
				}
			})
		}
		ask := &publisher.Msg{Subject: "who", Data: []byte("me")}
		ctx, cancel := context.WithCancel(within(t))
		var got []string
		for m, err := range pub.Replies(ctx, ask) {
			if err != nil {
				if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
				break
			}
			if got = append(got, string(m.Data)); len(got) == n {
				cancel()
			}
		}
		cancel()
		slices.Sort(got)
		if len(slices.Compact(got)) != n {
			t.Errorf("%d different replies of %d", len(slices.Compact(got)), n)
		}
		for m, err := range pub.Replies(within(t), ask) { // left after the first
			if err != nil || !strings.HasPrefix(string(m.Data), "me") {
				t.Errorf("%v, %v", m, err)
			}
			break
		}
		for m, err := range pub.Replies(within(t), &publisher.Msg{Subject: "nobody"}) {
			if m != nil || !errors.Is(err, publisher.ErrNoResponders) {
				t.Errorf("%v, %v", m, err)
			}
		}
		for _, err := range pub.Replies(within(t), &publisher.Msg{Subject: "a b"}) {
			if !errors.Is(err, publisher.ErrBadSubject) {
				t.Error(err)
			}
		}
	})
}

// A caller that reads replies too slowly gets an error that some are missing, after those that
// were queued. It delays no other caller.
func TestTooManyReplies(t *testing.T) {
	t.Parallel()
	const room, flood = 65536, 70_000
	url := startVigil(t)
	pub := connect(t, url, publisher.Config{})
	responder(t, url, "flood", func(m *subscriber.Msg) {
		for range flood {
			if err := m.Respond(context.Background(), nil); err != nil {
				t.Error(err)
			}
		}
	})
	responder(t, url, "echo", func(m *subscriber.Msg) {
		if err := m.Respond(context.Background(), m.Data); err != nil {
			t.Error(err)
		}
	})
	n := 0
	var last error
	for _, err := range pub.Replies(within(t), &publisher.Msg{Subject: "flood"}) {
		if n++; n == 1 {
			for echoes := int64(0); pub.Stats().InMessages-echoes < flood; echoes++ { // until all have arrived
				if _, err := pub.Request(within(t), "echo", nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		last = err
	}
	if n < room || n > room+10 || !errors.Is(last, publisher.ErrTooManyReplies) {
		t.Errorf("%d, the last with %v", n, last)
	}
}

// The queue of replies is limited in bytes, including headers.
func TestRepliesAreLimitedInBytes(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, m := range map[string]*publisher.Msg{
		"data":    {Data: make([]byte, 60_000)},
		"headers": {Header: publisher.Header{"A": {strings.Repeat("x", 60_000)}}},
	} {
		t.Run(name, func(t *testing.T) {
			const flood = 1500 // 90 MB
			// All of it may wait for a reader that does not run.
			url := startVigilWith(t, broker.Config{MaxPending: 256 << 20})
			pub, other := connect(t, url, publisher.Config{}), connect(t, url, publisher.Config{})
			responder(t, url, "flood", func(ask *subscriber.Msg) {
				for range flood {
					if err := other.PublishMsg(context.Background(), &publisher.Msg{Subject: ask.Reply, Data: m.Data, Header: m.Header}); err != nil {
						t.Error(err)
					}
				}
				if err := other.Publish(context.Background(), "done", nil); err != nil {
					t.Error(err)
				}
			})
			done := make(chan struct{})
			responder(t, url, "done", func(*subscriber.Msg) { close(done) })
			n := 0
			var last error
			for _, err := range pub.Replies(within(t), &publisher.Msg{Subject: "flood"}) {
				if n++; n == 1 {
					<-done
					for pub.Stats().InMessages < flood {
						if err := pub.Flush(within(t)); err != nil {
							t.Fatal(err)
						}
					}
				}
				last = err
			}
			if n < 500 || n > 1200 || !errors.Is(last, publisher.ErrTooManyReplies) {
				t.Errorf("%d replies of 60 kB, the last with %v", n, last)
			}
		})
	}
}

func TestRepliesEndWithThePublisher(t *testing.T) {
	url := startVigil(t)
	pub := connect(t, url, publisher.Config{})
	responder(t, url, "once", func(m *subscriber.Msg) {
		if err := m.Respond(context.Background(), nil); err != nil {
			t.Error(err)
		}
	})
	n := 0
	for _, err := range pub.Replies(within(t), &publisher.Msg{Subject: "once"}) {
		if n++; n == 1 && err == nil {
			pub.Close()
		} else if n != 2 || !errors.Is(err, publisher.ErrClosed) {
			t.Errorf("%d: %v", n, err)
		}
	}
}

// If each user may subscribe only below its own prefix, InboxPrefix puts the subjects for requests and routed probes
// there.
func TestInboxPrefix(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{
		Users: []*server.User{{Username: "joe", Password: "s3cret", Permissions: &server.Permissions{
			Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX_joe.>"}},
		}}, {Username: "any", Password: "s3cret"}}})
	as := func(user string) string { return strings.Replace(s.ClientURL(), "//", "//"+user+":s3cret@", 1) }
	responder(t, as("any"), "echo", func(m *subscriber.Msg) {
		if !strings.HasPrefix(m.Reply, "_INBOX_joe.") {
			t.Errorf("reply to %q", m.Reply)
		}
		if err := m.Respond(context.Background(), m.Data); err != nil {
			t.Error(err)
		}
	})
	pub := connect(t, as("joe"), publisher.Config{InboxPrefix: "_INBOX_joe", RoutedProbe: 10 * time.Millisecond,
		OnEvent: func(e publisher.Event) {
			if e.Kind == publisher.EventServerError || e.Kind == publisher.EventLost {
				t.Errorf("event %v", e)
			}
		}})
	for range 100 { // amid routed probes
		if m, err := pub.Request(within(t), "echo", []byte("x")); err != nil || string(m.Data) != "x" {
			t.Fatalf("%v, %v", m, err)
		}
	}
	for _, bad := range []string{"a b", "a.*", ".", "a\r\n"} {
		if _, err := publisher.Connect(within(t), s.ClientURL(), publisher.Config{InboxPrefix: bad}); err == nil || !strings.Contains(err.Error(), "InboxPrefix") {
			t.Errorf("%q: %v", bad, err)
		}
		if _, err := subscriber.Connect(within(t), s.ClientURL(), subscriber.Config{InboxPrefix: bad}); err == nil || !strings.Contains(err.Error(), "InboxPrefix") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// The stream stores a message although its ack cannot arrive. A program that sends it again would store it twice.
func TestStoreAsyncWithoutAnInboxMayBeStored(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{
		Users: []*server.User{{Username: "joe", Password: "s3cret", Permissions: &server.Permissions{
			Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX_joe.>"}},
		}}}})
	pub := connect(t, strings.Replace(s.ClientURL(), "//", "//joe:s3cret@", 1), publisher.Config{})
	testenv.Must(t, storeAsync(within(t), pub, "orders.new", nil))
	err := pub.Flush(within(t))
	if _, failed := errors.AsType[*publisher.StoreError](err); !failed || !strings.Contains(err.Error(), "may be stored") {
		t.Errorf("got %v", err)
	}
}
