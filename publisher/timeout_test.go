package publisher_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

type waitingCall func(context.Context, *publisher.Publisher) error

// waitingCalls are the calls whose errors describe an outage.
var waitingCalls = map[string]waitingCall{
	"Store": func(ctx context.Context, p *publisher.Publisher) error {
		_, err := p.Store(ctx, "a", nil)
		return err
	},
	"Request": func(ctx context.Context, p *publisher.Publisher) error {
		_, err := p.Request(ctx, "a", nil)
		return err
	},
	"Replies": func(ctx context.Context, p *publisher.Publisher) (last error) {
		for _, err := range p.Replies(ctx, &publisher.Msg{Subject: "a"}) {
			last = err
		}
		return last
	},
	"EnsureStream": func(ctx context.Context, p *publisher.Publisher) error {
		_, err := p.EnsureStream(ctx, publisher.StreamConfig{Name: "A", Subjects: []string{"a"}})
		return err
	},
	"PublishSync": func(ctx context.Context, p *publisher.Publisher) error { return p.PublishSync(ctx, "a", nil) },
	"Drain": func(ctx context.Context, p *publisher.Publisher) error {
		if err := p.Publish(ctx, "a", nil); err != nil {
			return err
		}
		return p.Drain(ctx)
	},
}

// callFor5s returns the error of a call with a timeout of 5 s.
func callFor5s(t *testing.T, pub *publisher.Publisher, call waitingCall) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	return call(ctx, pub)
}

// inOutage runs test with a publisher whose broker has just been killed. Its URL has a password.
func inOutage(t *testing.T, isShared bool, test func(*testing.T, *publisher.Publisher)) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		url := strings.Replace(b.URL(), "://", "://ann:secret@", 1)
		var pub *publisher.Publisher
		if isShared {
			sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), url, subscriber.Config{Dial: b.Dial}))
			pub = testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
		} else {
			pub = testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), url, publisher.Config{Dial: b.Dial}))
		}
		defer pub.Close()
		events := pub.Events(withinAMinute(t))
		b.Kill(t)
		for e := range events {
			if e.Kind == publisher.EventLost {
				break
			}
		}
		test(t, pub)
	})
}

func TestTimeoutDescribesTheOutage(t *testing.T) {
	for name, call := range waitingCalls {
		for suffix, isShared := range map[string]bool{"": false, " after From": true} {
			t.Run(name+suffix, func(t *testing.T) {
				inOutage(t, isShared, func(t *testing.T, pub *publisher.Publisher) {
					err := callFor5s(t, pub, call)

					const want = "; no connection for 5.00 s (connection refused)"
					if !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), want) || strings.Contains(err.Error(), "secret") {
						t.Errorf("got %v, want a timeout that ends with %q", err, want)
					}
					if _, hasLoss := errors.AsType[*publisher.Loss](err); hasLoss {
						t.Error("the error wraps the cause")
					}
				})
			})
		}
	}
}

func TestTimeoutInAnOutageKeepsComparableErrors(t *testing.T) {
	inOutage(t, false, func(t *testing.T, pub *publisher.Publisher) {
		err := callFor5s(t, pub, func(ctx context.Context, p *publisher.Publisher) error { return p.Flush(ctx) })
		if err != context.DeadlineExceeded {
			t.Errorf("Flush: %v", err)
		}
		err = callFor5s(t, pub, waitingCalls["Drain"])
		if left, ok := err.(*publisher.UnsentError); !ok || left.Err != context.DeadlineExceeded {
			t.Errorf("Drain: %#v", err)
		}
	})
}

func TestTimeoutAfterAReconnectDescribesNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial}))
		defer sub.Close()
		testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("a")) // never replies
		pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
		b.Kill(t)
		b.Restart(t)

		err := callFor5s(t, pub, waitingCalls["Request"])

		if want := "publisher: request a: context deadline exceeded"; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
