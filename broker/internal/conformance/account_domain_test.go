//go:build slow

package conformance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// startWithLimitedUser starts a broker with the domain "here". The user admin may do everything.
func startWithLimitedUser(t *testing.T, permissions, more string) *broker.Broker {
	cfg := hubConfig(t, fmt.Sprintf(`authorization { users: [{user: admin, password: secret}, {user: limited, password: secret, permissions: {%s}}] }
		%s`, permissions, more), "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "here"})}
	return start(t, cfg)
}

// subjectsSoFar returns the subjects of the messages that the broker has queued for a subscription.
func subjectsSoFar(t *testing.T, nc *nats.Conn, sub *nats.Subscription) string {
	t.Helper()
	testenv.Must(t, nc.FlushTimeout(patience))
	n, _, _ := sub.Pending()
	subjects := make([]string, n)
	for i := range subjects {
		m, err := sub.NextMsg(patience)
		testenv.Must(t, err)
		subjects[i] = m.Subject
	}
	return strings.Join(subjects, " ")
}

func publishNow(t *testing.T, nc *nats.Conn, subject string) {
	t.Helper()
	testenv.Must(t, nc.PublishRequest(subject, "inbox", nil))
	testenv.Must(t, nc.FlushTimeout(patience))
}

func TestPermissionsWithTheDomain(t *testing.T) {
	const plain, named = "$JS.API.STREAM.DELETE.KEPT", "$JS.here.API.STREAM.DELETE.KEPT"
	for _, c := range []struct {
		rules, published string
		isAllowed        bool
	}{
		{`deny: "$JS.API.STREAM.DELETE.>"`, named, false},
		{`deny: "$JS.API.STREAM.DELETE.>"`, "remove", false},
		{`deny: "$JS.here.API.STREAM.DELETE.>"`, named, false},
		{`deny: "$JS.here.API.STREAM.DELETE.>"`, plain, true},
		{`allow: "$JS.API.>"`, named, true},
		{`allow: "$JS.here.API.>"`, named, true},
		{`allow: "$JS.here.API.>"`, "remove", true},
		{`allow: "$JS.here.API.>"`, plain, false},
		{`allow: "$JS.here.API.>", deny: "$JS.API.STREAM.>"`, named, false},
		{`allow: "$JS.API.>", deny: "$JS.*.API.STREAM.>"`, named, false},
	} {
		t.Run(c.rules+" "+c.published, func(t *testing.T) {
			b := startWithLimitedUser(t, "publish: {"+c.rules+"}", fmt.Sprintf("mappings: {remove: %q}", named))
			js := addStream(t, connectAs(t, b, "admin"), nats.StreamConfig{Name: "KEPT"})
			publishNow(t, connectAs(t, b, "limited"), c.published)
			_, err := js.StreamInfo("KEPT")
			if isDeleted := err != nil; isDeleted != c.isAllowed {
				t.Errorf("the stream: %v; want deleted: %v", err, c.isAllowed)
			}
		})
	}
}

func TestRulesOfALeafNodeNameTheDomain(t *testing.T) {
	b := startWithLimitedUser(t, `publish: {deny: ["$JS.API.>", "$JS.here.API.STREAM.DELETE.>"]}`, "")
	js := addStream(t, connectAs(t, b, "admin"), nats.StreamConfig{Name: "KEPT"})
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"limited","pass":"secret"`)
	leaf.write("LS+ inbox\r\nLMSG $JS.here.API.STREAM.DELETE.KEPT other 0\r\n\r\nLMSG $JS.here.API.INFO inbox 0\r\n\r\n")
	leaf.linesUntil(t, "LMSG inbox")
	wantStream(t, js)
}

func TestSubscribersGetTheMeaning(t *testing.T) {
	b := startWithLimitedUser(t, `subscribe: {deny: "$JS.here.API.$KV.secret.>"}`, "")
	admin, limited := connectAs(t, b, "admin"), connectAs(t, b, "limited")
	subs := []*nats.Subscription{subscribeNow(t, limited, "$KV.>", ""), subscribeNow(t, limited, "$KV.>", "q")}
	publishNow(t, admin, "$JS.here.API.$KV.secret.key")
	publishNow(t, admin, "$JS.here.API.$KV.open.key")
	for _, sub := range subs {
		if got := subjectsSoFar(t, limited, sub); got != "$KV.open.key" {
			t.Errorf("queue group %q: got %q", sub.Queue, got)
		}
	}
}

func TestImportsWithTheDomain(t *testing.T) {
	const plain, named = `{account: A, subject: "$JS.API.>"}`, `{account: A, subject: "$JS.here.API.>"}`
	for _, c := range []struct{ imports, from, to, want string }{
		{"{service: " + plain + "}", "B", "A", "$JS.API.INFO"},
		{"{service: " + named + "}", "B", "A", "$JS.API.INFO"},
		{"{service: " + named + "}, {service: " + plain + "}", "B", "A", "$JS.API.INFO"},
		{"{service: " + plain + `, to: "$JS.here.API.>"}`, "B", "A", "$JS.API.INFO"},
		{"{stream: " + plain + "}", "A", "B", "$JS.API.INFO"},
		{"{stream: " + named + "}", "A", "B", "$JS.here.API.INFO"},
	} {
		t.Run(c.imports, func(t *testing.T) {
			b := startWithStreams(t, `exports: [{service: "$JS.>"}, {stream: "$JS.>"}]`, "imports: ["+c.imports+"]", "")
			receiver := connectAs(t, b, c.to)
			sub := subscribeNow(t, receiver, c.want, "")
			publishNow(t, connectAs(t, b, c.from), "$JS.here.API.INFO")
			if got := subjectsSoFar(t, receiver, sub); got != c.want {
				t.Errorf("got %q, want one message", got)
			}
		})
	}
}

func TestStoredSubjectNeedsThePermission(t *testing.T) {
	b := startWithLimitedUser(t, `subscribe: {deny: "payroll"}`, "")
	admin, limited := connectAs(t, b, "admin"), connectAs(t, b, "limited")
	js := addStream(t, admin, nats.StreamConfig{Name: "S", Subjects: []string{"payroll", "lunch", "end"}})
	const stored = "lunch payroll lunch payroll end"
	for subject := range strings.FieldsSeq(stored) {
		_, err := js.Publish(subject, nil)
		testenv.Must(t, err)
	}
	_, err := js.AddConsumer("S", &nats.ConsumerConfig{Durable: "c", AckPolicy: nats.AckExplicitPolicy})
	testenv.Must(t, err)
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"limited","pass":"secret"`)
	leaf.write("LS+ *\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	wants := map[*nats.Subscription]string{
		subscribeNow(t, limited, "*", ""):     "lunch lunch end",
		subscribeNow(t, limited, "*", "q"):    "lunch lunch end",
		subscribeNow(t, limited, "inbox", ""): stored,
	}

	testenv.Must(t, admin.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.c", "inbox", []byte("5")))
	for sub, want := range wants {
		for subject := range strings.FieldsSeq(want) {
			m, err := sub.NextMsg(patience)
			if err != nil || m.Subject != subject {
				t.Fatalf("%s %s: got %+v, %v; want %s", sub.Subject, sub.Queue, m, err, subject)
			}
		}
	}
	if lines := leaf.linesUntil(t, "@end"); strings.Contains(lines, "payroll") {
		t.Errorf("the leaf node got:\n%s", lines)
	}
}

func TestTrackedReplyCrossesALeafConnection(t *testing.T) {
	for _, keys := range []string{`response_threshold: "5m"`, `latency: {sampling: 100, subject: results}`} {
		b := startWithStreams(t, "exports: [{service: work, "+keys+"}]", "imports: [{service: {account: A, subject: work}}]", "system_account: B")
		leaf, _ := startLeaf(t, leafConfig(t, fmt.Sprintf(`leafnodes { remotes: [{url: "nats://A:secret@%s"}] }`, b.LeafAddr())))
		_, err := dialURL(t, leaf.URL()).Subscribe("work", func(m *nats.Msg) { _ = m.Respond(nil) })
		testenv.Must(t, err)
		requester := connectAs(t, b, "B")
		testenv.Poll(func() bool {
			_, err = requester.Request("work", nil, patience)
			return err != nats.ErrNoResponders // until the subscription has arrived
		})
		if err != nil {
			t.Errorf("with %s: %v", keys, err)
		}
	}
}

// A message that is hidden from the only subscriber waits for its ack, like a message that was delivered.
func TestHiddenMessageIsNotRepeatedAtOnce(t *testing.T) {
	for _, reader := range []string{"plain", "queue", "leaf"} {
		t.Run(reader, func(t *testing.T) {
			b := startWithLimitedUser(t, `subscribe: {deny: "payroll"}`, "")
			admin, limited := connectAs(t, b, "admin"), connectAs(t, b, "limited")
			js := addStream(t, admin, nats.StreamConfig{Name: "S", Subjects: []string{"payroll"}})
			_, err := js.Publish("payroll", nil)
			testenv.Must(t, err)
			_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "c", AckPolicy: nats.AckExplicitPolicy, AckWait: time.Hour})
			testenv.Must(t, err)
			switch reader {
			case "plain":
				subscribeNow(t, limited, "*", "")
			case "queue":
				subscribeNow(t, limited, "*", "q")
			case "leaf":
				leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"limited","pass":"secret"`)
				leaf.write("LS+ *\r\nPING\r\n")
				leaf.linesUntil(t, "PONG\n")
			}

			testenv.Must(t, admin.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.c", "inbox", []byte("1000000")))
			var info *nats.ConsumerInfo
			for range 20 { // each request lets the consumer run
				info, err = js.ConsumerInfo("S", "c")
				testenv.Must(t, err)
			}
			if info.Delivered.Consumer != 1 || info.NumAckPending != 1 || info.NumWaiting != 1 {
				t.Errorf("%d deliveries, %d unacked, %d pull requests; want one of each", info.Delivered.Consumer, info.NumAckPending, info.NumWaiting)
			}
		})
	}
}

// A subscriber that is denied the inbox does not keep the pull request of a reader that has left.
func TestDeniedSubscriberIsNoReader(t *testing.T) {
	b := startWithLimitedUser(t, `subscribe: {deny: "inbox"}`, "")
	admin := connectAs(t, b, "admin")
	js := addStream(t, admin, nats.StreamConfig{Name: "S"})
	_, err := js.Publish("S", nil)
	testenv.Must(t, err)
	_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "c", AckPolicy: nats.AckExplicitPolicy})
	testenv.Must(t, err)
	subscribeNow(t, connectAs(t, b, "limited"), "*", "")
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"limited","pass":"secret"`)
	leaf.write("LS+ *\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")

	testenv.Must(t, admin.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.c", "inbox", []byte("1000000")))
	var info *nats.ConsumerInfo
	for range 20 { // each request lets the consumer run
		info, err = js.ConsumerInfo("S", "c")
		testenv.Must(t, err)
	}
	if info.Delivered.Consumer != 0 {
		t.Errorf("%d deliveries without a reader", info.Delivered.Consumer)
	}
}
