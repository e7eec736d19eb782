//go:build slow

package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// guarded starts a nats-server that does not allow the user app these subjects.
func guarded(t *testing.T, where netip.AddrPort, publish, subscribe []string) (url string, s *server.Server) {
	t.Helper()
	s = natsServer(t, where, func(o *server.Options) {
		o.Users = []*server.User{{Username: "app", Password: "pw", Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Deny: publish}, Subscribe: &server.SubjectPermission{Deny: subscribe}}}}
	})
	return fmt.Sprintf("nats://app:pw@%s", s.Addr()), s
}

// checkRefused checks that err is a *PermissionError for this subject.
func checkRefused(t *testing.T, what string, err error, subject string) {
	t.Helper()
	if e, ok := errors.AsType[*connection.PermissionError](err); !ok || e.Subject != subject {
		t.Errorf("%s: %v, want a *PermissionError for %s", what, err, subject)
	}
}

// Each call that the broker refuses returns the error at once, and not after a timeout.
func TestRefusedCalls(t *testing.T) {
	t.Parallel()
	url, _ := guarded(t, local, []string{"secret.>"}, nil)
	p, _ := connectPublisher(t, url, publisher.Config{})
	for _, subject := range []string{"secret.plan", `secret."quoted"`, `secret.back\slash`, "secret.it's", "secret.größe", "secret.(sid"} {
		checkRefused(t, "PublishSync", p.PublishSync(withTimeout(t), subject, nil), subject)
		checkRefused(t, "PublishMsgSync", p.PublishMsgSync(withTimeout(t), &publisher.Msg{Subject: subject, Header: publisher.Header{"A": {"b"}}}), subject)
		_, err := p.Request(withTimeout(t), subject, nil)
		checkRefused(t, "Request", err, subject)
		for _, err := range p.Replies(withTimeout(t), &publisher.Msg{Subject: subject}) {
			checkRefused(t, "Replies", err, subject)
		}
		testenv.Must(t, p.Publish(withTimeout(t), subject, nil))
		checkRefused(t, "Flush", p.Flush(withTimeout(t)), subject)
		testenv.Must(t, p.Flush(withTimeout(t))) // the error is returned only once
	}
}

// The broker allows the subject of a message, but not its reply subject. The error has the reply subject.
func TestRefusedReplySubject(t *testing.T) {
	t.Parallel()
	url, _ := guarded(t, local, []string{"secret.>"}, nil)
	p, _ := connectPublisher(t, url, publisher.Config{})
	checkRefused(t, "PublishMsgSync", p.PublishMsgSync(withTimeout(t), &publisher.Msg{Subject: "open", Reply: "_R_.abcdef.x"}), "_R_.abcdef.x")
}

// The user may not subscribe to the inbox, so it cannot get replies.
func TestRefusedInbox(t *testing.T) {
	t.Parallel()
	url, _ := guarded(t, local, nil, []string{"_INBOX.>"})
	s, _ := connectSubscriber(t, url, subscriber.Config{})
	_, err := s.SubscribeFunc("echo", func(m *subscriber.Msg) { _ = m.Respond(context.Background(), nil) })
	testenv.Must(t, err)
	testenv.Must(t, s.Flush(withTimeout(t)))
	p, _ := connectPublisher(t, url, publisher.Config{})
	for range 3 {
		_, err := p.Request(withTimeout(t), "echo", nil)
		if _, ok := errors.AsType[*connection.PermissionError](err); !ok {
			t.Fatalf("%v, want a *PermissionError", err)
		}
	}
}

// Many goroutines publish at the same time, and the broker refuses some of the messages. Each goroutine gets the errors
// of its own messages.
func TestRefusedAmongOthers(t *testing.T) {
	t.Parallel()
	url, _ := guarded(t, local, []string{"secret.>"}, nil)
	s, _ := connectSubscriber(t, url, subscriber.Config{})
	_, err := s.SubscribeFunc("open.>", func(m *subscriber.Msg) { _ = m.Respond(context.Background(), nil) })
	testenv.Must(t, err)
	testenv.Must(t, s.Flush(withTimeout(t)))
	p, _ := connectPublisher(t, url, publisher.Config{})
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			for n := range testenv.Pick(25, 500, 5000) {
				kind, refused := "open", i%2 == 1
				if refused {
					kind = "secret"
				}
				subject := fmt.Sprintf("%s.%d", kind, i/2*(n%3)) // some of them shared
				var err error
				if n%2 == 0 {
					err = p.PublishSync(withTimeout(t), subject, nil)
				} else {
					_, err = p.Request(withTimeout(t), subject, nil)
				}
				if refused {
					checkRefused(t, "call", err, subject)
				} else if err != nil {
					t.Errorf("%s: %v", subject, err)
				}
				if t.Failed() {
					return
				}
			}
		})
	}
	wg.Wait()
}

// A loop over a refused subscription gets the error, and other loops continue.
func TestRefusedSubscription(t *testing.T) {
	t.Parallel()
	url, _ := guarded(t, local, nil, []string{"secret.>", "mine.> hidden"})
	s, events := connectSubscriber(t, url, subscriber.Config{})
	open, err := s.Subscribe("open")
	testenv.Must(t, err)
	for name, subscribe := range map[string]struct {
		subject string
		opts    []subscriber.Option
	}{
		"plain":          {"secret.plan", nil},
		"pattern":        {"secret.*", nil},
		"queue":          {"secret.work", []subscriber.Option{subscriber.Queue("workers")}},
		"queue by name":  {"mine.work", []subscriber.Option{subscriber.Queue("hidden")}},
		"with a maximum": {"secret.few", []subscriber.Option{subscriber.MaxMessages(3)}},
	} {
		sub, err := s.Subscribe(subscribe.subject, subscribe.opts...)
		testenv.Must(t, err)
		for _, err := range sub.Messages(withTimeout(t)) {
			checkRefused(t, name, err, subscribe.subject)
			break
		}
	}
	allowed, err := s.Subscribe("mine.work", subscriber.Queue("seen"))
	testenv.Must(t, err)
	if err := s.Flush(withTimeout(t)); err == nil {
		t.Error("Flush does not return the refused subscriptions")
	}
	p, _ := connectPublisher(t, url, publisher.Config{})
	for _, sub := range []*subscriber.Subscription{open, allowed} {
		testenv.Must(t, p.PublishSync(withTimeout(t), sub.Subject(), nil))
		for _, err := range sub.Messages(withTimeout(t)) {
			if err != nil {
				t.Errorf("%s: %v\n%s", sub.Subject(), err, events)
			}
			break
		}
	}
}

// The URLs have two logins for the same server, for the time in which a password is changed.
func TestTwoLogins(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	start := func(password string) *server.Server {
		return natsServer(t, where, func(o *server.Options) { o.Username, o.Password = "app", password })
	}
	s := start("new")
	_, events := connectSubscriber(t, fmt.Sprintf("nats://app:old@%s,nats://app:new@%[1]s", where), subscriber.Config{})
	for _, password := range []string{"old", "new"} {
		s.Shutdown()
		s.WaitForShutdown()
		s = start(password)
		events.Next(t, connection.EventResumed)
	}
	_, err := subscriber.Connect(withTimeout(t), fmt.Sprintf("nats://app:old@%s,nats://app:older@%[1]s", where), subscriber.Config{})
	if none, ok := errors.AsType[*connection.ConnectError](err); !ok || len(none.Errs) != 2 {
		t.Errorf("%v, want the error of each login", err)
	}
}

// A broker limits the length of subjects. Its error does not name the queue group of the refused subscription.
func TestRefusedLongSubject(t *testing.T) {
	t.Parallel()
	url := natsServer(t, local, func(o *server.Options) { o.MaxSubTokens = 2 }).ClientURL()
	s, _ := connectSubscriber(t, url, subscriber.Config{})
	for _, opts := range [][]subscriber.Option{nil, {subscriber.Queue("workers")}} {
		sub, err := s.Subscribe("a.b.c", opts...)
		testenv.Must(t, err)
		for _, err := range sub.Messages(withTimeout(t)) {
			checkRefused(t, "loop", err, "a.b.c")
			break
		}
	}
}

// Permissions are removed while the client is not connected, and later restored. EventResumed names the refused
// subscriptions, and they work again later.
func TestRefusedAfterAReconnect(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	url, server := guarded(t, where, nil, nil)
	s, events := connectSubscriber(t, url, subscriber.Config{})
	orders, err := s.Subscribe("orders.>")
	testenv.Must(t, err)
	work, err := s.Subscribe("work", subscriber.Queue("workers"))
	testenv.Must(t, err)
	jobs := work.Channel()
	testenv.Must(t, s.Flush(withTimeout(t)))
	restart := func(denied ...string) connection.Event {
		server.Shutdown()
		server.WaitForShutdown()
		_, server = guarded(t, where, nil, denied)
		return events.Next(t, connection.EventResumed)
	}
	checkRefused(t, "Resumed", restart("orders.>").Err, "orders.>")
	checkRefused(t, "Resumed", restart("work").Err, "work")
	if err := restart().Err; err != nil {
		t.Errorf("everything is allowed, but Resumed has the error %v", err)
	}
	p, _ := connectPublisher(t, url, publisher.Config{})
	testenv.Must(t, p.PublishSync(withTimeout(t), "orders.new", nil))
	testenv.Must(t, p.PublishSync(withTimeout(t), "work", nil))
	for m, err := range orders.Messages(withTimeout(t)) {
		if _, refused := errors.AsType[*connection.PermissionError](err); refused {
			continue // from one of the earlier connections
		}
		if err != nil || m.Subject == "" {
			t.Errorf("%s: %v", orders.Subject(), err)
		}
		break
	}
	select {
	case m, open := <-jobs:
		if !open || m.Subject != "work" {
			t.Errorf("the channel has %v, open %v", m, open)
		}
	case <-time.After(patience):
		t.Errorf("no message on the channel:\n%s", events)
	}
}
