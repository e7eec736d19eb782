//go:build slow

package jetstream

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// Random requests get the same answers from Vigil and from nats-server, even after restarts of
// both.
func TestLikeStock(t *testing.T) {
	t.Parallel()
	rare := quirks{
		2115: "counts a message that has reached max_deliver in num_redelivered",
		2495: "removes an unacked message that a changed filter does not select",
		3924: `finds no last message for ">" after that message was purged`,
		4474: "delivers a message before opt_start_seq after a restart",
		4843: "takes the removal of a message for an ack of all earlier ones, with ack_policy all",
		4884: "does not move the ack floor past the messages that a filter skips",
	}
	eachSeed(t, brokerPair{}, rare, func(p *brokerPair, seed uint64) string {
		if p.play(seed) == "" {
			return ""
		}
		return p.play(seed) // the answer to a no_wait request also depends on the timing in nats-server
	})
}

// quirks has the seeds of a long run at which Vigil differs on purpose, with what nats-server does there. They change
// with the random requests. The requests avoid only the frequent differences, because that also hides similar cases.
type quirks map[uint64]string

// eachSeed calls play for many seeds, and fails if it returns a difference. The tests mostly wait, so
// several copies of pair share the seeds.
func eachSeed(t *testing.T, pair brokerPair, rare quirks, play func(p *brokerPair, seed uint64) (differs string)) {
	const pairs = 5
	seeds := uint64(testenv.Pick(0, 40, 5000))
	for first := range uint64(pairs) {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			t.Parallel()
			p := pair
			p.t, p.dirs = t, [2]string{t.TempDir(), t.TempDir()}
			p.start()
			defer func() { p.stop() }()
			p.createKept()
			for seed := first; seed < seeds; seed += pairs {
				if quirk, isKnown := rare[seed]; isKnown {
					t.Logf("seed %d is left out: nats-server %s", seed, quirk)
					continue
				}
				if differs := play(&p, seed); differs != "" {
					t.Errorf("seed %d:\n%s\n%s", seed, strings.Join(p.log, "\n"), differs)
				}
			}
		})
	}
}

// createKept creates a stream that is never deleted. When nats-server deletes its last stream, it
// removes the directory of all streams. It may already create the next stream there at that time.
func (p *brokerPair) createKept() {
	p.t.Helper()
	p.api("STREAM.CREATE.KEPT", map[string]any{"name": "KEPT", "subjects": []string{"kept"}, "storage": "file"})
	if p.differs != "" {
		p.t.Fatal(p.differs)
	}
}

// start starts both brokers, with the streams from before the last stop.
func (p *brokerPair) start() {
	p.t.Helper()
	ours, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{Dir: p.dirs[0]})}})
	if err != nil {
		p.t.Fatal(err)
	}
	stock := natsserver.Start(p.t, server.Options{Port: server.RANDOM_PORT, JetStream: true, StoreDir: p.dirs[1]})
	dial := func(url string) *nats.Conn {
		nc, err := natsclient.Connect(url)
		if err != nil {
			p.t.Fatal(err)
		}
		return nc
	}
	p.sides = [2]side{{dial(ours.URL())}, {dial(stock.ClientURL())}}
	p.stop = func() {
		for _, s := range p.sides {
			s.conn.Close()
		}
		stop(p.t, ours)
		stock.Shutdown()
		stock.WaitForShutdown()
	}
}

type side struct{ conn *nats.Conn }

// brokerPair sends the same requests to both brokers and compares the answers.
type brokerPair struct {
	t    *testing.T
	dirs [2]string
	stop func()

	rand  *rand.Rand
	sides [2]side
	log   []string
	// differs describes the first difference.
	differs string
	// ignoreSeqs is set after a purge or a restart. Some numbers in the state of nats-server's
	// consumers are then odd, without consequences.
	ignoreSeqs, restarted bool
	// timeout is how long to wait for an answer that may not come.
	timeout time.Duration
	// acks has the ack subjects of deliveries that can still be acked.
	acks [][2]string
}

// play sends random requests. It returns the first difference, or "".
func (p *brokerPair) play(seed uint64) string {
	p.rand, p.log, p.acks, p.differs, p.ignoreSeqs, p.restarted = rand.New(rand.NewPCG(seed, 0)), nil, nil, "", false, false
	for i := 0; i < 80 && p.differs == ""; i++ {
		p.step()
	}
	differs := p.differs
	for _, name := range streamNames {
		p.api("STREAM.DELETE."+name, nil)
	}
	return differs
}

var (
	streamNames   = []string{"S", "T"}
	consumerNames = []string{"c", "d"}
	subjectsOf    = map[string][]string{"S": {"s.a", "s.b", "s.c.d"}, "T": {"t.a", "t.b"}}
)

// maybe sets a field of an object with a probability of 1/n.
func (p *brokerPair) maybe(object map[string]any, n int, field string, values ...any) {
	if p.rand.IntN(n) == 0 {
		object[field] = streamtest.Pick(p.rand, values...)
	}
}

func (p *brokerPair) step() {
	stream, consumer := streamtest.Pick(p.rand, streamNames...), streamtest.Pick(p.rand, consumerNames...)
	at := stream + "." + consumer
	switch n := p.rand.IntN(100); {
	case n < 14 && p.restarted: // after a restart, nats-server has old sequences and configurations
	case n < 6:
		verb := streamtest.Pick(p.rand, "STREAM.CREATE.", "STREAM.UPDATE.")
		config := p.streamConfig(stream)
		if verb == "STREAM.UPDATE." {
			delete(config, "first_seq") // nats-server would purge the stream at its next start
		}
		if config["retention"] != "interest" || !p.mayKeepUnneeded(stream) {
			p.api(verb+stream, config)
		}
	case n < 14:
		config := p.consumerConfig(stream, consumer)
		action := streamtest.Pick(p.rand, "", "create", "update")
		if !p.removesFilter(at, config) {
			p.api("CONSUMER.CREATE."+at, map[string]any{"stream_name": stream, "config": config, "action": action})
		}
	case n < 50:
		p.publish(streamtest.Pick(p.rand, subjectsOf[stream]...))
	case n < 68:
		p.fetch(at)
	case n < 82:
		p.acknowledge()
	case n < 84:
		p.api("CONSUMER.INFO."+at, nil)
	case n < 86:
		p.api("STREAM.INFO."+stream, map[string]any{"deleted_details": true, "subjects_filter": ">"})
	case n < 88:
		p.api("STREAM.MSG.DELETE."+stream, map[string]any{"seq": p.rand.IntN(20)})
	case n < 90:
		p.api("STREAM.MSG.GET."+stream, p.getRequest(stream))
	case n < 92:
		p.api("STREAM.PURGE."+stream, p.purgeRequest(stream))
	case n < 94:
		p.api(streamtest.Pick(p.rand, "STREAM.NAMES", "STREAM.LIST", "CONSUMER.NAMES."+stream, "CONSUMER.LIST."+stream), nil)
	case n < 96:
		p.api("CONSUMER.DELETE."+at, nil)
	case n < 97:
		p.api("STREAM.DELETE."+stream, nil)
	case n < 98:
		p.log = append(p.log, "restart")
		p.stop()
		p.start()
		p.ignoreSeqs, p.restarted = true, true
	default:
		p.message("$JS.API.DIRECT.GET."+stream+"."+streamtest.Pick(p.rand, subjectsOf[stream]...), nil, nil)
	}
}

// mayKeepUnneeded reports whether the stream has the retention "limits", and a consumer with a filter. At a change to
// "interest", nats-server can then keep messages that no consumer needs. Vigil removes them.
func (p *brokerPair) mayKeepUnneeded(stream string) bool {
	ours := p.sides[0]
	return p.answerHas(ours, "STREAM.INFO."+stream, `"retention":"limits"`) && p.answerHas(ours, "CONSUMER.LIST."+stream, `"filter_subject`)
}

// removesFilter reports whether config would leave a filtered consumer without a filter. nats-server does not
// tell such a consumer of new messages.
func (p *brokerPair) removesFilter(at string, config map[string]any) bool {
	hasFilter := config["filter_subject"] != nil || config["filter_subjects"] != nil
	return !hasFilter && p.answerHas(p.sides[0], "CONSUMER.INFO."+at, `"filter_subject`)
}

// answerHas sends a request to one broker, and reports whether the answer contains text.
func (p *brokerPair) answerHas(s side, verb, text string) bool {
	m, err := s.conn.Request("$JS.API."+verb, nil, testenv.Patience)
	testenv.Must(p.t, err)
	return strings.Contains(string(m.Data), text)
}

// awaitPending waits until nats-server's consumer has pending messages, if Vigil's has some. nats-server counts a message
// some time after its ack to the publisher, and answers no_wait from that count. After a timeout, the fetch shows the
// difference.
func (p *brokerPair) awaitPending(at string) {
	hasNone := func(s side) bool { return p.answerHas(s, "CONSUMER.INFO."+at, `"num_pending":0`) }
	testenv.Poll(func() bool { return !hasNone(p.sides[1]) || hasNone(p.sides[0]) })
}

func (p *brokerPair) streamConfig(name string) map[string]any {
	c := map[string]any{"name": name, "subjects": []string{strings.ToLower(name) + ".>"}, "retention": "limits", "discard": "old", "storage": "file", "num_replicas": 1}
	p.maybe(c, 3, "retention", "limits", "interest", "workqueue")
	p.maybe(c, 4, "max_msgs", 5, 10)
	p.maybe(c, 4, "max_bytes", 500, 1000)
	p.maybe(c, 3, "max_msgs_per_subject", 1, 2, 3)
	p.maybe(c, 4, "discard", "new")
	p.maybe(c, 6, "discard_new_per_subject", true)
	p.maybe(c, 3, "allow_rollup_hdrs", true)
	p.maybe(c, 2, "allow_direct", true)
	p.maybe(c, 8, "deny_delete", true)
	p.maybe(c, 8, "deny_purge", true)
	p.maybe(c, 8, "max_consumers", 1)
	p.maybe(c, 8, "max_msg_size", 20)
	p.maybe(c, 12, "storage", "memory")
	p.maybe(c, 12, "max_age", 50, int64(time.Hour))
	p.maybe(c, 12, "num_replicas", 3, -1)
	p.maybe(c, 12, "first_seq", 5)
	p.maybe(c, 12, "subjects", []string{"s.*", "s.a"}, []string{"x.y"}, []string{"a b"}, []string{">"}, []string{})
	return c
}

func (p *brokerPair) consumerConfig(stream, name string) map[string]any {
	c := map[string]any{"name": name, "durable_name": name, "ack_policy": "explicit", "deliver_policy": "all", "replay_policy": "instant"}
	p.maybe(c, 4, "ack_policy", "none", "all")
	p.maybe(c, 3, "filter_subject", subjectsOf[stream][0], strings.ToLower(stream)+".*")
	p.maybe(c, 6, "filter_subjects", subjectsOf[stream][:2], []string{""}, []string{"s.*", "s.a"})
	p.maybe(c, 3, "deliver_policy", "last", "new", "last_per_subject", "by_start_sequence")
	if c["deliver_policy"] == "by_start_sequence" || p.rand.IntN(20) == 0 {
		c["opt_start_seq"] = 1 + p.rand.IntN(3)
	}
	p.maybe(c, 4, "max_deliver", 1, 2)
	p.maybe(c, 4, "max_ack_pending", 1, 3)
	p.maybe(c, 6, "headers_only", true)
	p.maybe(c, 8, "max_batch", 2)
	p.maybe(c, 10, "backoff", []int64{3_600_000_000_000, 3_600_000_000_000})
	p.maybe(c, 12, "idle_heartbeat", 1_000_000_000)
	p.maybe(c, 12, "description", "text")
	return c
}

func (p *brokerPair) getRequest(stream string) map[string]any {
	r := make(map[string]any)
	p.maybe(r, 2, "seq", 1+p.rand.IntN(15))
	p.maybe(r, 3, "last_by_subj", subjectsOf[stream][0], ">")
	p.maybe(r, 4, "next_by_subj", subjectsOf[stream][1])
	return r
}

func (p *brokerPair) purgeRequest(stream string) map[string]any {
	r := make(map[string]any)
	p.maybe(r, 2, "filter", subjectsOf[stream][0], strings.ToLower(stream)+".*")
	p.maybe(r, 3, "seq", 1+p.rand.IntN(15))
	p.maybe(r, 3, "keep", 1+p.rand.IntN(3))
	return r
}

func (p *brokerPair) publish(subject string) {
	h := nats.Header{}
	defer func() {
		if h.Get("Nats-Rollup") != "" {
			p.acks, p.ignoreSeqs = nil, true
		}
	}()
	for _, field := range []struct {
		name   string
		one    int
		values []string
	}{
		{"Nats-Msg-Id", 4, []string{"1", "2", "3"}},
		{"Nats-Expected-Stream", 12, []string{"S", "T"}},
		{"Nats-Expected-Last-Sequence", 12, []string{"0", "3", "x"}},
		{"Nats-Expected-Last-Subject-Sequence", 8, []string{"0", "1", "2"}},
		{"Nats-Expected-Last-Msg-Id", 12, []string{"1", "2"}},
		{"Nats-Rollup", 12, []string{"sub", "all", "x"}},
		{"Nats-TTL", 40, []string{"1h"}},
		{"Other", 4, []string{"value"}},
	} {
		if p.rand.IntN(field.one) == 0 {
			h.Set(field.name, streamtest.Pick(p.rand, field.values...))
		}
	}
	if p.restarted { // nats-server has forgotten the IDs of deleted messages
		h.Del("Nats-Msg-Id")
		h.Del("Nats-Expected-Last-Msg-Id")
	}
	p.message(subject, h, []byte(strings.Repeat("x", p.rand.IntN(30))))
}

// api sends a request whose answer is a JSON object.
func (p *brokerPair) api(verb string, request any) {
	if strings.Contains(verb, "DELETE") || strings.Contains(verb, "PURGE") {
		p.acks = nil // nats-server handles later acks in different ways
	}
	p.ignoreSeqs = p.ignoreSeqs || strings.Contains(verb, "PURGE")
	var payload []byte
	if request != nil {
		payload, _ = json.Marshal(request)
	}
	p.compare("$JS.API."+verb+" "+string(payload), func(s side) any {
		m, err := s.conn.Request("$JS.API."+verb, payload, testenv.Patience)
		if err != nil {
			return err.Error()
		}
		return p.object(m.Data)
	})
}

// message sends a request and compares header and payload of the answer.
func (p *brokerPair) message(subject string, h nats.Header, payload []byte) {
	p.compare(fmt.Sprintf("%s %v %s", subject, h, payload), func(s side) any {
		m, err := s.conn.RequestMsg(&nats.Msg{Subject: subject, Header: h, Data: payload}, testenv.Patience)
		if err != nil {
			return err.Error()
		}
		if len(m.Data) > 0 && m.Data[0] == '{' {
			return p.object(m.Data)
		}
		m.Header.Del("Nats-Time-Stamp")
		return fmt.Sprintf("%v %s", m.Header, m.Data)
	})
}

// object decodes an answer without the fields that always differ.
func (p *brokerPair) object(data []byte) any {
	var v any
	if err := json.Unmarshal(data, &v); err != nil {
		return string(data)
	}
	return p.cleaned(v)
}

// alwaysDifferent has the fields that always differ.
var alwaysDifferent = map[string]bool{"created": true, "ts": true, "first_ts": true, "last_ts": true, "time": true, "last_active": true,
	"cluster": true, "metadata": true, "description": true, "priority_groups": true, "limit": true}

// differentAfterPurge has the fields that differ after a purge or a restart.
var differentAfterPurge = map[string]bool{"stream_seq": true, "consumer_seq": true, "num_pending": true}

// differentAfterRestart has the fields that differ after a restart, because nats-server forgets some unacked
// messages.
var differentAfterRestart = map[string]bool{"num_ack_pending": true, "num_redelivered": true}

func (p *brokerPair) cleaned(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if e, ok := v["error"].(map[string]any); ok {
			return e["err_code"]
		}
		if v["last_seq"] == 0.0 { // for a new stream, nats-server reports sequence 0 as deleted
			delete(v, "deleted")
			delete(v, "num_deleted")
			delete(v, "first_seq")
		}
		if text, ok := v["hdrs"].(string); ok { // nats.go sends the headers in random order
			block, _ := base64.StdEncoding.DecodeString(text)
			lines := strings.Split(string(block), "\r\n")
			slices.Sort(lines)
			v["hdrs"] = strings.Join(lines, "\n")
		}
		for key, value := range v {
			if alwaysDifferent[key] || value == nil || p.ignoreSeqs && differentAfterPurge[key] || p.restarted && differentAfterRestart[key] {
				delete(v, key)
			} else {
				v[key] = p.cleaned(value)
			}
		}
	case []any:
		for i := range v {
			v[i] = p.cleaned(v[i])
		}
	}
	return v
}

// noMessages is the status at the end of the stream. While max_ack_pending is reached, nats-server
// sends it sometimes.
const noMessages = "map[Description:[No Messages] Status:[404]]"

// fetch sends a pull request and reads the messages.
func (p *brokerPair) fetch(at string) {
	p.awaitPending(at)
	batch := 1 + p.rand.IntN(4)
	request := fmt.Sprintf(`{"batch":%d,"no_wait":true}`, batch)
	if p.rand.IntN(6) == 0 {
		batch = math.MaxInt // a status ends it
		request = fmt.Sprintf(`{"batch":10,"no_wait":true,"max_bytes":%d}`, 50+p.rand.IntN(300))
	}
	var replies [2][]string
	subject := "$JS.API.CONSUMER.MSG.NEXT." + at
	p.compareMessages("fetch "+at+" "+request, [2]string{subject, subject}, request, cmp.Or(p.timeout, 200*time.Millisecond), noMessages, func(side int, m *nats.Msg) (string, bool) {
		if m.Reply == "" {
			return fmt.Sprintf("%v", m.Header), len(m.Header["Status"]) > 0
		}
		replies[side] = append(replies[side], m.Reply)
		tokens := strings.Split(m.Reply, ".")
		if p.ignoreSeqs {
			tokens[8] = ""
		}
		return fmt.Sprintf("%s %v %v %s %s", m.Subject, tokens[2:7], tokens[8], m.Header, m.Data), len(replies[side]) == batch
	})
	for i := range min(len(replies[0]), len(replies[1])) {
		p.acks = append(p.acks, [2]string{replies[0][i], replies[1][i]})
	}
}

func (p *brokerPair) acknowledge() {
	if len(p.acks) == 0 {
		return
	}
	i := p.rand.IntN(len(p.acks))
	ack := streamtest.Pick(p.rand, "", "+ACK", "+ACK", "-NAK", "+TERM", "+WPI", `-NAK {"delay": 3600000000000}`)
	p.answer(p.acks[i], ack)
}

// answer sends an ack to the ack subjects of a delivery.
func (p *brokerPair) answer(to [2]string, ack string) {
	p.compareMessages("ack "+to[0]+" "+ack, to, ack, cmp.Or(p.timeout/5, 150*time.Millisecond), "", func(_ int, m *nats.Msg) (string, bool) {
		return fmt.Sprintf("%v %s", m.Header, m.Data), true
	})
}

// compareMessages sends a request to which the answer, or its end, may be missing. A missing answer is
// compared as silence, or as the error if silence is "". note returns the text of a message to
// compare, and whether it is the last one.
func (p *brokerPair) compareMessages(what string, to [2]string, request string, timeout time.Duration, silence string, note func(side int, m *nats.Msg) (text string, last bool)) {
	var subs [2]*nats.Subscription
	for i, s := range p.sides {
		inbox := nats.NewInbox()
		sub, err := s.conn.SubscribeSync(inbox)
		if err != nil {
			p.t.Fatal(err)
		}
		defer func() { _ = sub.Unsubscribe() }()
		if err := s.conn.PublishRequest(to[i], inbox, []byte(request)); err != nil {
			p.t.Fatal(err)
		}
		subs[i] = sub
	}
	var answers [2][]string
	var complete [2]bool
	listen := func(side int, timeout time.Duration) []string {
		for !complete[side] {
			m, err := subs[side].NextMsg(timeout)
			text, last := cmp.Or(silence, fmt.Sprint(err)), true
			switch {
			case errors.Is(err, nats.ErrTimeout):
				return append(slices.Clip(answers[side]), text)
			case err == nil:
				text, last = note(side, m)
			}
			answers[side], complete[side] = append(answers[side], text), last
		}
		return answers[side]
	}
	end := time.Now().Add(timeout) // both brokers have got the request
	ours, stock := listen(0, timeout), listen(1, max(time.Until(end), time.Millisecond))
	if !slices.Equal(ours, stock) { // a missing answer may only be late
		ours, stock = listen(0, 10*time.Second), listen(1, 10*time.Second)
	}
	p.compareResults(what, ours, stock)
}

// compare runs do for both brokers and compares the results.
func (p *brokerPair) compare(what string, do func(side) any) {
	p.compareResults(what, do(p.sides[0]), do(p.sides[1]))
}

// compareResults adds a request to the log and compares the results.
func (p *brokerPair) compareResults(what string, ours, stock any) {
	if p.differs == "" {
		p.log = append(p.log, what)
	}
	if p.differs == "" && !reflect.DeepEqual(ours, stock) {
		p.differs = fmt.Sprintf("%s\nours:  %s\nstock: %s", what, without(ours, stock), without(stock, ours))
	}
}

// without returns the lines of a that are not in b.
func without(a, b any) string {
	textA, _ := json.MarshalIndent(a, "", " ")
	textB, _ := json.MarshalIndent(b, "", " ")
	known := make(map[string]bool)
	for line := range strings.Lines(string(textB)) {
		known[strings.Trim(line, ", \n")] = true
	}
	var left []string
	for line := range strings.Lines(string(textA)) {
		line = strings.Trim(line, ", \n")
		if !known[line] {
			left = append(left, line)
		}
	}
	return strings.Join(left, "; ")
}
