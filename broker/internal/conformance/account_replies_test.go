package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// replyConfig has three accounts with streams. A reaches JetStream under several names, and B's API under apiName.
func replyConfig(t *testing.T, apiName string) broker.Config {
	cfg := hubConfig(t, fmt.Sprintf(`accounts {
		A { users: [{user: A, password: secret}, {user: responder, password: secret, permissions: {allow_responses: true}},
				{user: edge, password: secret, permissions: {publish: [work, "$JS.ACK.KEPT.allowed.>"]}}]
			mappings: {"own.>": "$JS.API.>", "via.>": "b.>", rare: [{destination: "$JS.API.INFO", weight: 1}], old: new}
			imports: [{service: {account: B, subject: "$JS.API.>"}, to: "%s.>"}, {service: {account: B, subject: "$JS.ACK.>"}, to: "ack.>"},
				{service: {account: C, subject: "c.>"}}] }
		B { users: [{user: B, password: secret}], exports: [{service: "$JS.API.>"}, {service: "$JS.ACK.>"}] }
		C { users: [{user: C, password: secret}], exports: [{service: "c.>"}], mappings: {"c.own.>": "$JS.API.>"}
			imports: [{service: {account: B, subject: "$JS.API.>"}, to: "c.b.>"}] } }`, apiName), "")
	cfg.Participants = []broker.Participant{jetstream.NewFor(jetstream.Config{Domain: "here"}, []jetstream.Account{{Name: "A"}, {Name: "B"}, {Name: "C"}})}
	return cfg
}

// These are subjects in the account A of replyConfig.
var (
	infoRequests  = strings.Fields("$JS.API.INFO $JS.here.API.INFO own.INFO b.INFO via.INFO c.own.INFO c.b.INFO")
	unsafeReplies = slices.Concat(infoRequests, strings.Fields("rare ack.S.c.1.1.1.1.0 $JS.far.API.INFO $JS.SNAPSHOT.RESTORE.S.x"))
	safeReplies   = strings.Fields("inbox old c.plain $JSC.R.x")
)

func subscribeNow(t *testing.T, nc *nats.Conn, subject, queue string) *nats.Subscription {
	t.Helper()
	sub := leafPair{t: t}.subscribe(nc, subject, queue)
	testenv.Must(t, nc.FlushTimeout(patience))
	return sub
}

func wantReplySubject(t *testing.T, sub *nats.Subscription, want string) {
	t.Helper()
	if m, err := sub.NextMsg(patience); err != nil || m.Reply != want {
		t.Fatalf("got %+v, %v; want the reply subject %q", m, err, want)
	}
}

func TestUnsafeReplyOrTraceDestinationIsRefused(t *testing.T) {
	b := start(t, replyConfig(t, "b"))
	nc := connectAs(t, b, "A")
	work := subscribeNow(t, nc, "work", "")
	c := dialRaw(t, b.Addr().String())
	c.write(`CONNECT {"user":"A","pass":"secret","headers":true,"verbose":false}` + "\r\n")
	for _, subject := range unsafeReplies {
		header := "NATS/1.0\r\nNats-Trace-Dest: " + subject + "\r\n\r\n"
		c.write(fmt.Sprintf("PUB work %s 0\r\n\r\nHPUB work %d %[2]d\r\n%s\r\nPING\r\n", subject, len(header), header))
		if lines := c.linesUntil(t, "PONG\n"); strings.Count(lines, "Permissions Violation") != 2 {
			t.Errorf("%s: want two errors, got:\n%s", subject, lines)
		}
	}
	for _, reply := range safeReplies {
		c.write("PUB work " + reply + " 0\r\n\r\n")
		wantReplySubject(t, work, reply)
	}
	for _, subject := range infoRequests {
		if m, err := nc.Request(subject, nil, patience); err != nil || !strings.Contains(string(m.Data), "account_info_response") {
			t.Errorf("a request to %s: %+v, %v", subject, m, err)
		}
	}
}

// The reply subject leads to the API only after a reload. The responder has allow_responses, or is in another account.
func TestLateReplyDoesNotReachTheAPI(t *testing.T) {
	for user, subject := range map[string]string{"responder": "work", "C": "c.work"} {
		t.Run(user, func(t *testing.T) {
			before, after := replyConfig(t, "b"), replyConfig(t, "late")
			after.Participants = before.Participants
			b := start(t, before)
			js := addStream(t, connectAs(t, b, "B"), nats.StreamConfig{Name: "KEPT"})
			responder := connectAs(t, b, user)
			requests := subscribeNow(t, responder, subject, "")
			testenv.Must(t, connectAs(t, b, "A").PublishRequest(subject, "late.STREAM.DELETE.KEPT", nil))
			m, err := requests.NextMsg(patience)
			testenv.Must(t, err)
			testenv.Must(t, b.Reload(after))
			testenv.Must(t, responder.PublishRequest(m.Reply, "inbox", nil))
			testenv.Must(t, responder.FlushTimeout(patience))
			wantStream(t, js)
		})
	}
}

// The ack subjects of a stream with the name API look like the API of a domain.
func TestAckThroughAllowResponses(t *testing.T) {
	b := start(t, replyConfig(t, "b"))
	deliveries := subscribeNow(t, connectAs(t, b, "responder"), "work", "")
	js := addStream(t, connectAs(t, b, "A"), nats.StreamConfig{Name: "API"})
	_, err := js.Publish("API", nil)
	testenv.Must(t, err)
	_, err = js.AddConsumer("API", &nats.ConsumerConfig{Durable: "c", DeliverSubject: "work", AckPolicy: nats.AckExplicitPolicy})
	testenv.Must(t, err)
	m, err := deliveries.NextMsg(patience)
	testenv.Must(t, err)
	testenv.Must(t, m.AckSync(nats.AckWait(patience)))
}

func TestLeafNodeLosesUnsafeReplySubjects(t *testing.T) {
	b, log := startLeaf(t, replyConfig(t, "b"))
	work := subscribeNow(t, connectAs(t, b, "A"), "work", "")
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"edge","pass":"secret"`)
	for _, gateway := range []string{"", "_GR_.123456.123456."} {
		for _, reply := range unsafeReplies {
			header := "NATS/1.0\r\nNats-Trace-Dest: " + reply + "\r\n\r\n"
			leaf.write(fmt.Sprintf("HMSG work %d %[1]d\r\n%s\r\n", len(header), header))
			if m, err := work.NextMsg(patience); err != nil || m.Header.Get("Nats-Trace-Dest") != "trace disabled" {
				t.Errorf("got %+v, %v; want no trace destination", m, err)
			}
			leaf.write("LMSG work " + gateway + reply + " 0\r\n\r\n")
			wantReplySubject(t, work, "")
		}
		for _, reply := range append(strings.Fields("$JS.ACK.API.c.1.1.1.1.0 $JS.FC.API.c.1 $JS.SNAPSHOT.ACK.S.x.1.1"), safeReplies...) {
			leaf.write("LMSG work " + gateway + reply + " 0\r\n\r\n")
			wantReplySubject(t, work, reply)
		}
	}
	log.await(t, "not allowed to use a reply subject", 1)
}

func TestLeafNodeNeedsThePermissionForAcks(t *testing.T) {
	b := start(t, replyConfig(t, "b"))
	js := addStream(t, connectAs(t, b, "A"), nats.StreamConfig{Name: "KEPT"})
	_, err := js.Publish("KEPT", nil)
	testenv.Must(t, err)
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"edge","pass":"secret"`)
	leaf.write("LS+ done\r\n")
	for _, name := range []string{"denied", "allowed"} {
		pull, err := js.PullSubscribe("KEPT", name)
		testenv.Must(t, err)
		batch, err := pull.Fetch(1, nats.MaxWait(patience))
		testenv.Must(t, err)
		leaf.write("LMSG " + batch[0].Reply + " done 0\r\n\r\n")
	}
	leaf.linesUntil(t, "LMSG done")
	for name, want := range map[string]int{"denied": 1, "allowed": 0} {
		if info, err := js.ConsumerInfo("KEPT", name); err != nil || info.NumAckPending != want {
			t.Errorf("%s: %+v, %v; want %d unacked", name, info, err, want)
		}
	}
}

func TestLeafNodeRequestNamesItsOwnAccount(t *testing.T) {
	b := start(t, replyConfig(t, "b"))
	for i, c := range []struct{ reply, sent, want string }{
		{"inbox", `{"acc":"B","id":18446744073709551615,"new":[1]}`, `{"acc":"A","id":18446744073709551615,"new":[1]}`},
		{"inbox", `{"acc":"A","Acc":"B"}`, `{"acc":"A"}`},
		{"inbox", "{}\r\nNats-Request-Info: {\"acc\":\"B\"}", `{"acc":"A"}`},
		{"inbox", "text", "text"},
		{"inbox", "null", "null"},
		{"", `{"acc":"B"}`, `{"acc":"B"}`},
	} {
		work := subscribeNow(t, connectAs(t, b, "A"), fmt.Sprint("work", i), "")
		leaf, _ := dialLeafPort(t, b.LeafAddr().String(), fmt.Sprintf(`"user":"A","pass":"secret","name":"n%d"`, i))
		header := "NATS/1.0\r\nKey: value\r\nNats-Request-Info: " + c.sent + "\r\n\r\n"
		leaf.write(fmt.Sprintf("HMSG %s %s %d %d\r\n%sx\r\n", work.Subject, c.reply, len(header), len(header)+1, header))
		m, err := work.NextMsg(patience)
		testenv.Must(t, err)
		if !slices.Equal(m.Header["Nats-Request-Info"], []string{c.want}) || m.Header.Get("Key") != "value" || string(m.Data) != "x" {
			t.Errorf("%+v: got %+v", c, m)
		}
	}
}

// The leaf node does not know the hub's imports. So it lets its own clients use them as reply subjects.
// The API is that of a further server, which may carry out a request without a reply subject.
func TestAnswerFromALeafNodeDoesNotReachAnImportedAPI(t *testing.T) {
	b := startWithStreams(t, `imports: [{service: {account: B, subject: "$JS.far.API.>"}, to: "b.>"}]`, `exports: [{service: "$JS.far.API.>"}]`, "")
	far, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"B","pass":"secret","name":"far"`)
	far.write("LS+ $JS.far.API.>\r\nPING\r\n")
	far.linesUntil(t, "PONG\n")
	service := dialRaw(t, b.Addr().String())
	service.write(`CONNECT {"user":"B","pass":"secret","verbose":false}` + "\r\nSUB $JS.far.API.> 1\r\nPING\r\n")
	service.linesUntil(t, "PONG\n")
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"A","pass":"secret"`)
	leaf.write("LMSG b.STREAM.DELETE.KEPT 0\r\n\r\n")
	leaf.write("LMSG b.STREAM.DELETE.KEPT b.STREAM.DELETE.KEPT 0\r\n\r\n") // as RespondMsg of nats.go
	leaf.write("LMSG b.INFO inbox 0\r\n\r\n")
	if got := far.linesUntil(t, "MSG $JS.far.API.INFO"); strings.Contains(got, "DELETE") {
		t.Errorf("the further server got:\n%s", got)
	}
	if got := service.linesUntil(t, "MSG $JS.far.API.INFO"); strings.Contains(got, "DELETE") {
		t.Errorf("a client of the exporting account got:\n%s", got)
	}
}

// nats-server trims the value, and skips a header that is empty or in lower case.
func TestUnsafeTraceDestinationDoesNotReachALeafNode(t *testing.T) {
	b := start(t, replyConfig(t, "b"))
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"A","pass":"secret"`)
	leaf.write("LS+ work\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	c := dialRaw(t, b.Addr().String())
	c.write(`CONNECT {"user":"A","pass":"secret","headers":true,"verbose":false}` + "\r\n")
	for _, lines := range []string{"Nats-Trace-Dest: rare ", "nats-trace-dest: inbox\r\nNats-Trace-Dest: rare", "Nats-Trace-Dest:\r\nNats-Trace-Dest: rare"} {
		header := "NATS/1.0\r\n" + lines + "\r\n\r\n"
		c.write(fmt.Sprintf("HPUB work %d %[1]d\r\n%s\r\nPUB work 0\r\n\r\n", len(header), header))
		if got := leaf.linesUntil(t, "LMSG work 0"); strings.Contains(got, "rare") {
			t.Errorf("the leaf node got:\n%s", got)
		}
	}
}
