package jetstream

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// Each account has its own streams, even after a restart. Their names and subjects can be the same
// as in another account. An account without JetStream has none.
func TestAccounts(t *testing.T) {
	dir := t.TempDir()
	accounts := []Account{{Name: "A"}, {Name: "B", MaxStreams: 1, MaxConsumers: 1, MaxDisk: 1050}}
	var users []broker.User
	for _, name := range []string{"A", "B", "C"} {
		users = append(users, broker.User{Name: name, Account: name, Proof: broker.Password("secret")})
	}
	begin := func() (*broker.Broker, map[string]*nats.Conn) {
		b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{NewFor(Config{Dir: dir}, accounts)},
			AuthTimeout: testenv.Patience, Users: users, Accounts: []broker.Account{{Name: "A"}, {Name: "B"}, {Name: "C"}}})
		if err != nil {
			t.Fatal(err)
		}
		clients := make(map[string]*nats.Conn)
		for _, u := range users {
			nc, err := natsclient.Connect(b.URL(), nats.UserInfo(u.Name, "secret"))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			clients[u.Name] = nc
		}
		return b, clients
	}
	b, clients := begin()
	for _, request := range []string{"$JS.API.INFO", `$JS.API.STREAM.CREATE.S {"name":"S"}`} {
		if got := streamtest.Ask(t, clients["C"], request); !strings.Contains(errorOf(got), "not enabled for account") {
			t.Errorf("%s in an account without streams: %v", request, got)
		}
	}
	if _, err := clients["C"].Request("S", nil, testenv.Patience); err != nats.ErrNoResponders {
		t.Errorf("a message in an account without streams: %v", err)
	}
	for _, storage := range []string{"file", "memory"} {
		name := "S-" + storage
		for i, account := range []string{"A", "B"} {
			got := streamtest.Ask(t, clients[account], `$JS.API.STREAM.CREATE.`+name+` {"name":"`+name+`","storage":"`+storage+`"}`)
			if refused := account == "B" && storage == "memory"; refused != (got["error"] != nil) {
				t.Errorf("%s: %s is created: %v", account, name, got)
			}
			for n := range i + 1 {
				if got := streamtest.Ask(t, clients["A"], name); got["seq"] == nil {
					t.Errorf("message %d: %v", n, got)
				}
			}
		}
	}
	if got := streamtest.Ask(t, clients["B"], "S-file "+strings.Repeat("x", 1000)); got["seq"] != 1.0 {
		t.Errorf("the first message of B: %v", got)
	}
	if got := streamtest.Ask(t, clients["B"], "S-file"); !strings.Contains(errorOf(got), "limits exceeded for account") {
		t.Errorf("a message above the account's limit: %v", got)
	}
	if got := streamtest.Ask(t, clients["A"], "S-file"); got["seq"] != 4.0 {
		t.Errorf("a message in another account: %v", got)
	}
	for i, name := range []string{"one", "two"} {
		got := streamtest.Ask(t, clients["B"], `$JS.API.CONSUMER.CREATE.S-file.`+name+` {"stream_name":"S-file","config":{"durable_name":"`+name+`"}}`)
		if (got["error"] != nil) != (i == 1) {
			t.Errorf("consumer %s: %v", name, got)
		}
	}
	if info := streamtest.Ask(t, clients["B"], "$JS.API.INFO"); info["streams"] != 1.0 || info["limits"].(map[string]any)["max_storage"] != 1050.0 {
		t.Errorf("B's account: %v", info)
	}
	stop(t, b)

	b, clients = begin()
	for account, want := range map[string]float64{"A": 4, "B": 1} {
		info := streamtest.Ask(t, clients[account], "$JS.API.STREAM.INFO.S-file")
		if state, _ := info["state"].(map[string]any); state["messages"] != want {
			t.Errorf("%s has %v after a restart, want %v messages", account, info, want)
		}
	}
	stop(t, b)

	// Streams are kept while JetStream is disabled for their account.
	accounts = accounts[:1]
	b, _ = begin()
	stop(t, b)
	accounts = append(accounts, Account{Name: "B"})
	b, clients = begin()
	if got := streamtest.Ask(t, clients["B"], "S-file"); got["seq"] != 2.0 {
		t.Errorf("a message after JetStream was disabled for a while: %v", got)
	}
	stop(t, b)
	if _, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{NewFor(Config{}, []Account{{Name: "A"}, {Name: "A"}})}}); err == nil {
		t.Error("two accounts with the same name are accepted")
	}
}

func errorOf(answer map[string]any) string {
	e, _ := answer["error"].(map[string]any)
	text, _ := e["description"].(string)
	return text
}

// Vigil does not change the streams of nats-server in the same directory. Without a store of its
// own it does not start, and names these streams.
func TestStreamsOfNatsServer(t *testing.T) {
	dir := t.TempDir()
	foreign := filepath.Join(dir, "jetstream", "$G", "streams", "ORDERS")
	if err := os.MkdirAll(foreign, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(foreign, "meta.inf"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	begin := func() (*broker.Broker, error) {
		streams := New(Config{Dir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		return broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}})
	}
	if _, err := begin(); err == nil || !strings.Contains(err.Error(), "$G/ORDERS") {
		t.Errorf("started in a directory with streams of nats-server: %v", err)
	}
	if names, err := os.ReadDir(dir); err != nil || len(names) != 1 {
		t.Errorf("the directory contains %v, %v", names, err)
	}
	if err := os.Mkdir(filepath.Join(dir, storeDirName), 0o700); err != nil {
		t.Fatal(err)
	}
	b, err := begin()
	if err != nil {
		t.Fatalf("with a store of Vigil: %v", err)
	}
	stop(t, b)
	if !strings.Contains(log.String(), "$G/ORDERS") {
		t.Errorf("the log does not name the stream: %s", log.String())
	}
	if names, err := os.ReadDir(foreign); err != nil || len(names) != 1 {
		t.Errorf("nats-server's directory contains %v, %v", names, err)
	}
}

// A broker does not start with streams that another broker has used. Otherwise, it would run
// without streams.
func TestStreamsOfAnotherBroker(t *testing.T) {
	cfg := broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{})}}
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	stop(t, b)
	if b, err := broker.Start(cfg); err == nil || !strings.Contains(err.Error(), "call New for each broker") {
		t.Errorf("a second broker with the same streams: %v", err)
		if err == nil {
			stop(t, b)
		}
	}
}

// Streams also work in a broker with users.
func TestStreamsWithLogins(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{})},
		Users: []broker.User{{Name: "u", Proof: broker.Password("secret")}}})
	if err != nil {
		t.Fatal(err)
	}
	defer stop(t, b)
	nc, err := natsclient.Connect(b.URL(), nats.UserInfo("u", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got := streamtest.Ask(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`); got["error"] != nil {
		t.Error(got)
	}
}

// Clients of another account use the streams through imports, with pull and push consumers.
func TestStreamsOfAnotherAccount(t *testing.T) {
	var users []broker.User
	for _, name := range []string{"A", "B"} {
		users = append(users, broker.User{Name: name, Account: name, Proof: broker.Password("secret")})
	}
	b, err := broker.Start(broker.Config{
		Port: broker.RandomPort, Participants: []broker.Participant{NewFor(Config{Dir: t.TempDir()}, []Account{{Name: "A"}})}, Users: users,
		Accounts: []broker.Account{{Name: "B", Rules: &broker.AccountRules{Imports: []broker.Import{
			{Account: "A", Subject: "$JS.API.>", To: "JS.hub.API.>", Service: true},
			{Account: "A", Subject: "$JS.ACK.>", Service: true},
			{Account: "A", Subject: "orders.*", Service: true},
			{Account: "A", Subject: "pushed.*"},
		}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	nc, err := natsclient.Connect(b.URL(), nats.UserInfo("B", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream(nats.APIPrefix("JS.hub.API"), nats.MaxWait(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}}); err != nil {
		t.Fatal(err)
	}
	for _, subject := range []string{"orders.a", "orders.b"} {
		if _, err := js.Publish(subject, []byte("text")); err != nil {
			t.Fatal(err)
		}
	}
	sub, err := js.PullSubscribe("orders.*", "worker", nats.BindStream("ORDERS"))
	if err != nil {
		t.Fatal(err)
	}
	got, err := sub.Fetch(2, nats.MaxWait(time.Minute))
	if err != nil || len(got) != 2 || got[1].Subject != "orders.b" {
		t.Fatalf("fetched %v, %v", got, err)
	}
	for _, m := range got {
		if err := m.AckSync(); err != nil {
			t.Error(err)
		}
	}
	if info, err := sub.ConsumerInfo(); err != nil || info.AckFloor.Stream != 2 {
		t.Errorf("after the acks: %+v, %v", info, err)
	}
	pushed, err := nc.SubscribeSync("pushed.x")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "push", DeliverSubject: "pushed.x"}); err != nil {
		t.Fatal(err)
	}
	if m, err := pushed.NextMsg(time.Minute); err != nil || string(m.Data) != "text" {
		t.Errorf("pushed: %v, %v", m, err)
	}
}

// A stream stores each delivery of a push consumer once, although no client gets it.
func TestDeliveriesAreStoredOnce(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{Dir: t.TempDir()})}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	for _, request := range []string{
		`$JS.API.STREAM.CREATE.S {"name":"S","subjects":["s"]}`, `$JS.API.STREAM.CREATE.COPY {"name":"COPY","subjects":["copy"]}`, "s 1", "s 2",
		`$JS.API.CONSUMER.CREATE.S.c {"stream_name":"S","config":{"durable_name":"c","deliver_subject":"copy","ack_policy":"explicit"}}`,
	} {
		if got := streamtest.Ask(t, nc, request); got["error"] != nil {
			t.Fatalf("%s: %v", request, got)
		}
	}
	stored := func() any {
		return streamtest.Ask(t, nc, "$JS.API.STREAM.INFO.COPY")["state"].(map[string]any)["messages"]
	}
	testenv.Eventually(t, "the first copy", func() bool { return stored() != 0.0 })
	for range 50 { // each request gives the broker time to send more
		if n := stored(); n != 2.0 {
			t.Fatalf("%v messages are stored, want 2", n)
		}
	}
}

// Permissions are for subjects. So a request must not select anything that its subject does not name.
func TestRequestsMatchTheirSubjects(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{Dir: t.TempDir()})}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	streamtest.Ask(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S","subjects":["s.*"],"allow_direct":true}`)
	streamtest.Ask(t, nc, "s.public 1")
	streamtest.Ask(t, nc, "s.secret 2")
	for payload, want := range map[string]string{
		"": "1", `{"no_hdr":true}`: "1",
		`{"last_by_subj":"s.secret"}`: "408", `{"last_by_subj":"","next_by_subj":">","batch":9}`: "408", `{"seq":2}`: "408", `{"batch":2}`: "408",
	} {
		m, err := nc.Request("$JS.API.DIRECT.GET.S.s.public", []byte(payload), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if got := m.Header.Get("Status") + string(m.Data); got != want {
			t.Errorf("direct get with %s: %s, want %s", payload, got, want)
		}
	}
	for _, request := range []string{"STREAM.DELETE.S.x", "STREAM.PURGE.S.x", "STREAM.INFO.S.x", "CONSUMER.NAMES.S.x"} {
		if got := streamtest.Ask(t, nc, "$JS.API."+request); got["error"] == nil {
			t.Errorf("%s: %v", request, got)
		}
	}
	if info := streamtest.Ask(t, nc, "$JS.API.STREAM.INFO.S"); info["state"].(map[string]any)["messages"] != 2.0 {
		t.Errorf("afterwards the stream is %v", info)
	}
}
