package jetstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// An account that loses JetStream keeps its streams on disk, with their consumers and message IDs. The
// streams of other accounts are not interrupted.
func TestSetAccounts(t *testing.T) {
	t.Parallel()
	streams := NewFor(Config{Dir: t.TempDir()}, []Account{{Name: "B"}})
	b, clients := startWithAccounts(t, streams, nil, "A", "B")
	a := clients["A"]
	set := func(accounts ...Account) {
		t.Helper()
		if err := SetAccounts(streams, append(accounts, Account{Name: "B"})); err != nil {
			t.Fatal(err)
		}
	}
	want := func(request, text string) {
		t.Helper()
		if got := fmt.Sprint(streamtest.Ask(t, a, request)); !strings.Contains(got, text) {
			t.Errorf("%s: %s, want %s", request, got, text)
		}
	}
	publish := func(id string) (string, error) {
		ack, err := a.RequestMsg(&nats.Msg{Subject: "S", Header: nats.Header{"Nats-Msg-Id": {id}}}, testenv.Patience)
		if err != nil {
			return "", err
		}
		return string(ack.Data), nil
	}
	streamtest.Ask(t, clients["B"], `$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`)
	streamtest.Ask(t, clients["B"], "S")
	want("$JS.API.INFO", "not enabled for account")

	set(Account{Name: "A", MaxStreams: 1})
	want(`$JS.API.STREAM.CREATE.S {"name":"S"}`, "did_create:true")
	want(`$JS.API.STREAM.CREATE.M {"name":"M","storage":"memory"}`, "maximum number of streams")
	set(Account{Name: "A"})
	want(`$JS.API.STREAM.CREATE.M {"name":"M","storage":"memory"}`, "did_create:true")
	want(`$JS.API.CONSUMER.CREATE.S.C {"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`, "num_pending:0")
	for _, id := range []string{"1", "2"} {
		if _, err := publish(id); err != nil {
			t.Fatal(err)
		}
	}
	m, err := a.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, testenv.Patience)
	if err != nil || m.AckSync(nats.AckWait(testenv.Patience)) != nil {
		t.Fatalf("no message, or no ack: %v", err)
	}

	set()
	want("$JS.API.STREAM.INFO.S", "not enabled for account")
	if _, err := publish("3"); err != nats.ErrNoResponders {
		t.Errorf("a message without JetStream: %v", err)
	}

	set(Account{Name: "A"})
	want("$JS.API.STREAM.NAMES", "streams:[S]")
	want("$JS.API.CONSUMER.INFO.S.C", "num_pending:1")
	if ack, err := publish("2"); !strings.Contains(ack, `"duplicate":true`) {
		t.Errorf("a repeated message: %s, %v", ack, err)
	}
	if got := streamtest.Ask(t, clients["B"], "S"); got["seq"] != 2.0 {
		t.Errorf("the other account: %v", got)
	}
	if SetAccounts(streams, []Account{{Name: "A"}, {Name: "A"}}) == nil {
		t.Error("two accounts with the same name are accepted")
	}
	stop(t, b)
	set() // does not wait after Shutdown
}

// A pull request that came over two imports has a subscriber, so it gets its message.
func TestPullOverTwoLinks(t *testing.T) {
	t.Parallel()
	imports := func(account, from string) broker.Account {
		return broker.Account{Name: account, Rules: &broker.AccountRules{Imports: []broker.Import{
			{Account: from, Subject: "$JS.API.>", Service: true}, {Account: from, Subject: "S", Service: true}}}}
	}
	_, clients := startWithAccounts(t, NewFor(Config{}, []Account{{Name: "A"}}), []broker.Account{imports("B", "A"), imports("C", "B")}, "C")
	c := clients["C"]
	streamtest.Ask(t, c, `$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`)
	streamtest.Ask(t, c, `$JS.API.CONSUMER.CREATE.S.C {"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	streamtest.Ask(t, c, "S text")
	if m, err := c.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, testenv.Patience); err != nil || string(m.Data) != "text" {
		t.Errorf("got %v, %v", m, err)
	}
}

// startWithAccounts starts a broker, and connects a client to each of the named accounts.
func startWithAccounts(t *testing.T, streams broker.Participant, accounts []broker.Account, names ...string) (*broker.Broker, map[string]*nats.Conn) {
	t.Helper()
	cfg := broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}, AuthTimeout: testenv.Patience, Accounts: accounts}
	for _, name := range names {
		cfg.Users = append(cfg.Users, broker.User{Name: name, Account: name, Proof: broker.Password("secret")})
	}
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	clients := make(map[string]*nats.Conn)
	for _, name := range names {
		clients[name] = streamtest.Connect(t, strings.Replace(b.URL(), "//", "//"+name+":secret@", 1))
	}
	return b, clients
}
