//go:build slow

package conf

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/proxy"
	"vigil/internal/testenv/natsclient"
)

// Both servers apply a rule to a subscription only if it covers the whole subject: at SUB, and at a reload.
func TestWildcardWiderThanRule(t *testing.T) {
	t.Parallel()
	const refused, filtered = "refused true, got []", "refused false, got [orders.eu.new]"
	cases := []struct{ rules, queue, want string }{
		{`allow: "orders.*"`, "", refused},
		{`deny: "orders.*"`, "", filtered},
		{`allow: "orders.* workers"`, "workers", refused},
		{`deny: "orders.* workers"`, "workers", filtered},
		{`deny: "orders.>"`, "", refused},
	}
	var open, limited string
	for n, c := range cases {
		open += fmt.Sprintf("{user: u%d, password: p}\n", n)
		limited += fmt.Sprintf("{user: u%d, password: p, permissions: {subscribe: {%s}}}\n", n, c.rules)
	}
	file := func(users string) string {
		return "authorization {users: [\n{user: shop, password: p}\n" + users + "]}"
	}
	b := startBroker(t, configOf(t, file(open)))
	srv, _ := runStock(t, write(t, "nats.conf", file(limited)))
	connect := func(url, user string) *nats.Conn {
		nc := must(natsclient.Connect(url, nats.UserInfo(user, "p"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})))
		t.Cleanup(nc.Close)
		return nc
	}
	for n, c := range cases {
		for _, run := range []struct{ name, url, before string }{
			{"nats-server", srv.ClientURL(), limited}, {"Vigil", b.URL(), limited}, {"Vigil with a reload", b.URL(), open},
		} {
			must(0, b.Reload(configOf(t, file(run.before))))
			shop, nc, messages := connect(run.url, "shop"), connect(run.url, fmt.Sprint("u", n)), make(chan *nats.Msg, 2)
			sub := must(nc.ChanQueueSubscribe("orders.>", c.queue, messages))
			must(0, nc.FlushTimeout(testTimeout))
			must(0, b.Reload(configOf(t, file(limited))))
			must(0, shop.Publish("orders.new", nil))
			must(0, shop.Publish("orders.eu.new", nil))
			must(0, shop.FlushTimeout(testTimeout))
			must(0, nc.FlushTimeout(testTimeout))
			var subjects []string
			for len(messages) > 0 {
				subjects = append(subjects, (<-messages).Subject)
			}
			if got := fmt.Sprintf("refused %v, got %v", nc.LastError() != nil, subjects); got != c.want {
				t.Errorf("%s, %s: %s; want %s", run.name, c.rules, got, c.want)
			}
			must(0, sub.Unsubscribe()) // or it would take messages from the next member of its group
			must(0, nc.FlushTimeout(testTimeout))
		}
	}
}

// With JWTs, CONNECT may have 64 KiB, but later lines may not.
func TestLoginWithManyPermissions(t *testing.T) {
	t.Parallel()
	d := newDeletion(t, softDelete)
	cfg := must(Read(d.path)).Broker
	cfg.Host, cfg.Port, cfg.AuthTimeout = "127.0.0.1", broker.RandomPort, testTimeout
	ws := must(websocket.Listen(websocket.Config{}))
	cfg.Listeners = append(cfg.Listeners, ws)
	b := startBroker(t, cfg)
	stockURL, _ := serveStock(t, d.path)
	p := must(proxy.Listen(proxy.Config{Servers: b.URL(), Listen: "127.0.0.1:0"}))
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- p.Serve(ctx) }()
	defer func() { stop(); <-served }()

	userWith := func(permissions int) nats.Option {
		key := must(nkeys.CreateUser())
		claims := jwt.NewUserClaims(must(key.PublicKey()))
		for n := range permissions {
			claims.Pub.Deny = append(claims.Pub.Deny, fmt.Sprintf("orders.%030d", n))
		}
		return nats.UserJWTAndSeed(must(claims.Encode(d.shop)), string(must(key.Seed())))
	}
	fits, tooLong := userWith(1150), userWith(1250) // 62 kB and 67 kB
	for name, url := range map[string]string{
		"nats-server": stockURL, "Vigil": b.URL(), "WebSocket": "ws://" + ws.Addr().String(), "proxy": p.Addr().String(),
	} {
		if nc, err := natsclient.Connect(url, tooLong); err == nil {
			nc.Close()
			t.Errorf("%s accepts a CONNECT above 64 KiB", name)
		}
		nc, err := natsclient.Connect(url, fits, nats.NoReconnect())
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		must(nc.SubscribeSync(strings.Repeat("x", 5000)))
		if nc.FlushTimeout(testTimeout) == nil {
			t.Errorf("%s accepts a long SUB", name)
		}
		nc.Close()
	}
}
