package publisher_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/publisher"
)

func TestMessageWaitsForSpaceInAFullAccount(t *testing.T) {
	const accountFull = `{"stream":"ORDERS","error":{"code":400,"err_code":10002,"description":"account full"}}`
	for name, tc := range map[string]struct {
		answers  []string
		isStored bool
	}{
		"space is freed": {[]string{accountFull, accountFull, answerStored}, true},
		"it stays full":  {[]string{accountFull}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				l := testenv.MustGet[net.Listener](t)(n.Listen("broker:4222"))
				var conns sync.WaitGroup
				defer conns.Wait()
				defer l.Close()
				serveAll(l, &conns, scriptedStream{"kept": tc.answers}.serve)

				cfg := publisher.Config{Confirmed: true, NeedReceiver: true, Dial: n.DialContext}
				pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), "broker:4222", cfg))
				defer pub.Close()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := pub.PublishSync(ctx, "jobs", []byte("kept")); (err == nil) != tc.isStored {
					t.Errorf("PublishSync: %v", err)
				}
				ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := pub.Drain(ctx); (err == nil) != tc.isStored {
					t.Errorf("Drain: %v", err)
				}
			})
		})
	}
}
