//go:build slow

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

const linkedConf = `
mappings: { never: used }
accounts {
	A: {
		users: [ {user: a, password: a} ]
		mappings: {
			"old.*.*": "new.$2.$1"
			part: [ {destination: a, weight: 0%}, {destination: b, weight: "100%"} ]
			lost: [ {destination: lost, weight: 0} ]
			inner: deep
		}
		exports: [
			{service: inner}, {stream: silent}, {stream: "for.*", account_token_position: 2}
			{stream: "news.>"}, {stream: "private.*", accounts: [B]}
			{service: echo}, {service: "calc.*.*"}, {service: many, response_type: stream}, {service: silent}, {service: deep}
		]
	}
	B: {
		users: [ {user: b, password: b} ]
		imports: [
			{stream: {account: A, subject: "news.>"}}
			{stream: {account: A, subject: "private.*"}, prefix: "from.a"}
			{stream: {account: A, subject: "news.*.local"}, to: "local.$1"}
			{stream: {account: A, subject: for.B}}
			{service: {account: A, subject: echo}}
			{service: {account: A, subject: "calc.*.*"}, to: "c.$2.$1"}
			{service: {account: A, subject: many}}
			{service: {account: A, subject: inner}}
			{service: {account: A, subject: silent}}
			{service: {account: A, subject: deep}, to: middle}
		]
		exports: [ {service: middle} ]
	}
	C: {
		users: [ {user: c, password: c} ]
		imports: [ {service: {account: B, subject: middle}, to: top}, {stream: {account: A, subject: silent}} ]
	}
}`

// Both brokers let the same messages pass between accounts.
func TestAccountLinks(t *testing.T) {
	t.Parallel()
	var said [2][]string
	for i, r := range []*rival{startStockWith(t, linkedConf), startVigilWith(t, linkedConf)} {
		conns := make(map[string]*nats.Conn)
		for _, user := range []string{"a", "b", "c"} {
			nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo(user, user), nats.CustomInboxPrefix("_INBOX."+user))
			testenv.Must(t, err)
			defer nc.Close()
			conns[user] = nc
		}
		a, b, c := conns["a"], conns["b"], conns["c"]
		_, err := a.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(append([]byte(m.Subject+" "), m.Data...)) })
		testenv.Must(t, err)
		for range 2 { // one member of the group answers
			_, err = a.QueueSubscribe("calc.*.*", "workers", func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) })
			testenv.Must(t, err)
		}
		_, err = a.Subscribe("deep", func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) })
		testenv.Must(t, err)
		_, err = a.Subscribe("many", func(m *nats.Msg) {
			for n := range 3 {
				_ = m.Respond(fmt.Append(nil, n))
			}
		})
		testenv.Must(t, err)
		testenv.Must(t, a.Flush())

		subs := make(map[string]*nats.Subscription)
		for _, s := range []string{"a >", "b news.>", "b news.today", "b local.*", "b from.a.private.x", "b private.*", "b for.*", "c >", "c silent"} {
			user, subject, _ := strings.Cut(s, " ")
			subs[s], err = conns[user].SubscribeSync(subject)
			testenv.Must(t, err)
			testenv.Must(t, conns[user].Flush())
		}
		note := func(format string, args ...any) { said[i] = append(said[i], fmt.Sprintf(format, args...)) }
		publish := func(user, subject string) {
			testenv.Must(t, conns[user].PublishRequest(subject, "replies", []byte("hello")))
			testenv.Must(t, conns[user].Flush())
			for name, s := range subs {
				testenv.Must(t, conns[name[:1]].Flush())
				for n, _, _ := s.Pending(); n > 0; n-- {
					m, err := s.NextMsg(patience)
					if err != nil {
						note("%s publishes %s: %s gets %v", user, subject, name, err)
						continue
					}
					if strings.HasPrefix(m.Reply, "_R_.") {
						m.Reply = "_R_"
					}
					account, _, _ := strings.Cut(m.Header.Get("Nats-Request-Info"), ",")
					note("%s publishes %s: %s gets %s %q from %s", user, subject, name, m.Subject, m.Reply, account)
				}
			}
		}
		publish("a", "news.today")
		publish("a", "news.x.local")
		publish("a", "private.x")
		publish("a", "for.B")
		publish("a", "for.C")
		publish("a", "other")
		publish("a", "old.a.b")
		publish("a", "lost")
		publish("a", "part")
		publish("b", "old.a.b")
		publish("b", "news.today")
		publish("a", "silent")
		publish("b", "silent")
		publish("c", "news.today")
		for _, s := range subs {
			testenv.Must(t, s.Unsubscribe())
		}
		request := func(nc *nats.Conn, subject string) {
			m, err := nc.Request(subject, []byte("hello"), patience)
			if err != nil {
				note("%s: %v", subject, err)
				return
			}
			note("%s: %s", subject, m.Data)
		}
		request(b, "echo")
		request(b, "c.two.one")
		request(b, "silent")
		request(c, "top")
		request(b, "inner")
		request(c, "echo")
		replies, err := b.SubscribeSync("all.replies")
		testenv.Must(t, err)
		testenv.Must(t, b.PublishRequest("many", "all.replies", nil))
		for range 3 {
			m, err := replies.NextMsg(patience)
			testenv.Must(t, err)
			note("many: %s", m.Data)
		}
		slices.Sort(said[i])
	}
	if !slices.Equal(said[0], said[1]) {
		t.Errorf("nats-server:\n%s\n\nVigil:\n%s", strings.Join(said[0], "\n"), strings.Join(said[1], "\n"))
	}
}

// A reload removes an import, and clients of the other account no longer get the messages. A client
// cannot make up a reply subject that leads to another account.
func TestRemovedLink(t *testing.T) {
	t.Parallel()
	cfg := broker.Config{Port: broker.RandomPort,
		Users:    []broker.User{{Name: "a", Account: "A", Proof: broker.Password("a")}, {Name: "b", Account: "B", Proof: broker.Password("b")}},
		Accounts: []broker.Account{{Name: "B", Rules: &broker.AccountRules{Imports: []broker.Import{{Account: "A", Subject: "news"}}}}},
	}
	b := start(t, cfg)
	var conns [2]*nats.Conn
	for i, user := range []string{"a", "b"} {
		nc, err := natsclient.Connect(b.URL(), nats.UserInfo(user, user))
		testenv.Must(t, err)
		defer nc.Close()
		conns[i] = nc
	}
	all, err := conns[1].SubscribeSync(">")
	testenv.Must(t, err)
	testenv.Must(t, conns[1].Flush())
	for _, imports := range []bool{true, false} {
		if !imports {
			cfg.Accounts = nil
			testenv.Must(t, b.Reload(cfg))
		}
		testenv.Must(t, conns[0].Publish("news", nil))
		testenv.Must(t, conns[0].Publish("_R_.AAAAAAAAAAAAAAAA.1.news", nil))
		testenv.Must(t, conns[0].Flush())
		testenv.Must(t, conns[1].Flush())
		if n, _, _ := all.Pending(); n != 1 {
			t.Errorf("%d messages so far, want 1, from before the reload", n)
		}
	}
	cfg.Accounts = []broker.Account{{Name: "B", Rules: &broker.AccountRules{Imports: []broker.Import{{Account: "B", Subject: "news"}}}}}
	if err := b.Reload(cfg); err == nil || !strings.Contains(err.Error(), "want the name of another account") {
		t.Errorf("import from the same account: %v", err)
	}
	importing := func(name, exporter, subject string) broker.Account {
		return broker.Account{Name: name, Rules: &broker.AccountRules{Imports: []broker.Import{{Account: exporter, Subject: subject, Service: true}}}}
	}
	cfg.Accounts = []broker.Account{importing("A", "B", "help.*"), importing("B", "C", "help.>"), importing("C", "A", "other")}
	testenv.Must(t, cfg.Validate())
	cfg.Accounts[2] = importing("C", "A", "help.me")
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "import forms a cycle") {
		t.Errorf("three accounts that import a service from each other: %v", err)
	}
}

// A request reaches the broker's own services over several imports, and the answer returns.
func TestSystemRequestOverTwoLinks(t *testing.T) {
	t.Parallel()
	const conf = `
system_account: SYS
accounts {
	SYS: { exports: [ {service: "$SYS.REQ.SERVER.PING.VARZ"} ] }
	B: { imports: [ {service: {account: SYS, subject: "$SYS.REQ.SERVER.PING.VARZ"}, to: middle} ], exports: [ {service: middle} ] }
	C: { imports: [ {service: {account: B, subject: middle}, to: top} ], users: [ {user: c, password: c} ] }
}`
	for _, r := range []*rival{startStockWith(t, conf), startVigilWith(t, conf)} {
		nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("c", "c"))
		testenv.Must(t, err)
		defer nc.Close()
		m, err := nc.Request("top", nil, patience)
		testenv.Must(t, err)
		if !strings.Contains(string(m.Data), "max_payload") {
			t.Errorf("got %s", m.Data)
		}
	}
}
