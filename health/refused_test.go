//go:build slow

package health_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/health"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

func get(client connection.Reporter, path string) (code int, body string) {
	w := httptest.NewRecorder()
	health.Handler(client).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w.Code, w.Body.String()
}

func startProxy(t *testing.T, cfg proxy.Config) (p *proxy.Proxy, url string) {
	cfg.Listen = "127.0.0.1:0"
	p = testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(cfg))
	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(ctx) })
	t.Cleanup(serving.Wait)
	t.Cleanup(stop)
	return p, "nats://" + p.Addr().String()
}

func connectNATS(t *testing.T, url string, options ...nats.Option) *nats.Conn {
	common := []nats.Option{nats.Timeout(testenv.Patience), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(url, append(common, options...)...))
	t.Cleanup(nc.Close)
	return nc
}

func TestRefusedSubscriptionLastsUntilItEnds(t *testing.T) {
	// A starter connects a client, and subscribes to "orders" and "secrets". end ends the second subscription.
	type starter func(t *testing.T, url string, onEvent func(connection.Event)) (_ connection.Reporter, end func())
	subscribe := func(t *testing.T, nc *nats.Conn) (end func()) {
		testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
		sub := testenv.MustGet[*nats.Subscription](t)(nc.QueueSubscribeSync("secrets", "workers"))
		return func() { testenv.Must(t, sub.Unsubscribe()) }
	}
	for name, start := range map[string]starter{
		"guard": func(t *testing.T, url string, onEvent func(connection.Event)) (connection.Reporter, func()) {
			nc := connectNATS(t, url, guard.Option(guard.Config{OnEvent: onEvent}))
			return guard.Client(nc), subscribe(t, nc)
		},
		"proxy": func(t *testing.T, url string, onEvent func(connection.Event)) (connection.Reporter, func()) {
			p, url := startProxy(t, proxy.Config{Servers: url, OnEvent: func(e proxy.Event) {
				onEvent(connection.Event{Kind: connection.EventServerError, Err: &connection.ServerError{Text: e.Note}})
			}})
			return p, subscribe(t, connectNATS(t, url))
		},
		"subscriber": func(t *testing.T, url string, onEvent func(connection.Event)) (connection.Reporter, func()) {
			s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), url, subscriber.Config{OnEvent: onEvent}))
			t.Cleanup(func() { s.Close() })
			testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("orders"))
			sub := testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("secrets"))
			return s, func() { sub.Unsubscribe() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := natstest.Start(t, natstest.Config{Server: func(o *server.Options) {
				deny := &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"secrets"}}}
				o.NoAuthUser, o.Users = "app", []*server.User{{Username: "app", Permissions: deny}}
			}})
			logged := make(chan struct{})
			markLogged := sync.OnceFunc(func() { close(logged) })
			client, end := start(t, b.URL(), func(e connection.Event) {
				if strings.Contains(e.String(), `"secrets"`) {
					markLogged()
				}
			})
			testenv.Await(t, "an event with the subject", logged)
			testenv.Eventually(t, "a ready client that names the subject", func() bool {
				code, body := get(client, "/readyz")
				return code == 200 && strings.Contains(body, "secrets")
			})
			if got := client.Report().RefusedSubs; len(got) != 1 {
				t.Errorf("refused: %q, want one", got)
			}
			if _, body := get(client, "/metrics"); !strings.Contains(body, "vigil_client_refused_subscriptions{") {
				t.Error("the gauge is missing")
			}
			end()
			testenv.Eventually(t, "the end of the refusal", func() bool { return len(client.Report().RefusedSubs) == 0 })
		})
	}
}
