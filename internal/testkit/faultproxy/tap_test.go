package faultproxy

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

func texts(all []operation) (texts []string) {
	for _, e := range all {
		texts = append(texts, e.text)
	}
	return texts
}

func TestTap(t *testing.T) {
	long := strings.Repeat("s", 300)
	for name, tc := range map[string]struct {
		side wire.Side
		in   string
		want []string
	}{
		"client": {wire.FromClient, "CONNECT {\"user\":\"u\",\"pass\":\"p\"}\r\nSUB a.> q 1\r\nUNSUB 1 5\r\nPUB a r 2\r\nhi\r\nPING\r\n",
			[]string{`CONNECT {"pass":"***","user":"u"}`, "SUB a.> q 1", "UNSUB 1 5", `PUB a r 2 "hi"`, "PING"}},
		"broker": {wire.FromBroker, "INFO {}\r\nMSG a 1 2\r\nhi\r\n-ERR 'Stale Connection'\r\n",
			[]string{"INFO {}", `MSG a 1 2 "hi"`, "-ERR 'Stale Connection'"}},
		"header": {wire.FromClient, "HPUB a 12 14\r\nNATS/1.0\r\n\r\nhi\r\n", []string{`HPUB a 14 "hi"`}},
		"status": {wire.FromBroker, "HMSG a 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\nHMSG a 1 326 328\r\nNATS/1.0 409 Gone\r\nk: " + long + "\r\n\r\nhi\r\n",
			[]string{`HMSG a 1 16 "" status 503`, `HMSG a 1 328 "hi" status 409 "Gone"`}},
		"long":    {wire.FromClient, "SUB " + long + " 1\r\n", []string{"SUB " + long[:maxOpText-4] + "…"}},
		"preview": {wire.FromClient, "PUB a 40\r\n" + strings.Repeat("\x00", 40) + "\r\n", []string{`PUB a 40 "` + strings.Repeat(`\x00`, 32) + `"…`}},
		"json":    {wire.FromClient, "CONNECT {broken\r\n", []string{"CONNECT (unreadable)"}},
		"foreign": {wire.FromClient, "PING\r\nGET / HTTP/1.1\r\n", []string{"PING", "not the NATS protocol from here on: wire: unknown protocol operation"}},
	} {
		whole := newTap(tc.side)
		if got := texts(whole.feed([]byte(tc.in))); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
		bytewise := newTap(tc.side)
		var got []string
		for i := range len(tc.in) {
			got = append(got, texts(bytewise.feed([]byte(tc.in[i:i+1])))...)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: byte by byte got %q, want %q", name, got, tc.want)
		}
	}
}

// feedAt feeds the part of a stream that begins at offset. The ends of the result are offsets in the stream.
func feedAt(t *tap, part string, offset int) []operation {
	ops := t.feed([]byte(part))
	for i := range ops {
		if ops[i].kind != wire.None {
			ops[i].end += offset
		}
	}
	return ops
}

// A tap returns the same entries if the data is split anywhere, and never panics.
func FuzzTap(f *testing.F) {
	f.Add("CONNECT {\"pass\":\"p\"}\r\nSUB a 1\r\nPUB a 2\r\nhi\r\n", uint8(3))
	f.Add("INFO {}\r\nMSG a 1 2\r\nhi\r\n-ERR 'x'\r\n", uint8(1))
	f.Add("HMSG a 1 r 12 50\r\nNATS/1.0\r\n\r\n"+strings.Repeat("x", 38)+"\r\nPING\r\n", uint8(23))
	f.Add("hpub\ta  12 14 \nNATS/1.0\r\n\r\nhi\r\nPUB a 0\r\n\r\n", uint8(17))
	f.Add("PUB a 2\r\nhi!\n", uint8(11))
	f.Add("MSG a 1 57\r\n"+answerPrefix+`consumer_info_response"`+"\r\n", uint8(20))
	f.Fuzz(func(t *testing.T, in string, cut uint8) {
		for _, side := range []wire.Side{wire.FromClient, wire.FromBroker} {
			whole, parts := newTap(side), newTap(side)
			want := whole.feed([]byte(in))
			at := min(int(cut), len(in))
			got := append(feedAt(&parts, in[:at], 0), feedAt(&parts, in[at:], at)...)
			if !slices.Equal(got, want) {
				t.Errorf("cut at %d: got %+v, want %+v", at, got, want)
			}
			bytewise := newTap(side)
			got = nil
			for i := range len(in) {
				got = append(got, feedAt(&bytewise, in[i:i+1], i)...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("byte by byte: got %+v, want %+v", got, want)
			}
			r := &record{subs: map[string]*subscription{}, inboxes: newInboxes()}
			for _, e := range whole.feed(nil) {
				r.beforeSend(time.Time{}, ToBroker, &e)
				r.afterDelivery(ToBroker, &e)
			}
		}
	})
}

// large returns messages of n bytes, as clients and as the broker send them.
func large(n int) map[string]struct {
	side wire.Side
	text []byte
} {
	data := make([]byte, n)
	header := append(append([]byte("NATS/1.0\r\na: "), bytes.Repeat([]byte("x"), n)...), "\r\n\r\n"...)
	return map[string]struct {
		side wire.Side
		text []byte
	}{
		"PUB":  {wire.FromClient, wire.AppendPub(nil, "a", "", data)},
		"MSG":  {wire.FromBroker, fmt.Appendf(nil, "MSG a 1 %d\r\n%s\r\n", n, data)},
		"HPUB": {wire.FromClient, fmt.Appendf(nil, "HPUB a %d %d\r\n%s\r\n", len(header), len(header), header)},
		"HMSG": {wire.FromBroker, fmt.Appendf(nil, "HMSG a 1 %d %d\r\n%s%s\r\n", len(header), len(header)+n, header, data)},
	}
}

// feedParts feeds text in parts of the size of a socket read.
func feedParts(t *tap, text []byte) (all []operation) {
	for part := range slices.Chunk(text, maxRead) {
		all = append(all, t.feed(part)...)
	}
	return all
}

// A tap neither stores nor copies a large message. The test measures allocated bytes, because they do
// not depend on the speed of the machine.
func TestTapKeepsNothingOfALargeMessage(t *testing.T) {
	const size, maxAlloc = 8 << 20, 64 << 10
	for name, m := range large(size) {
		tap := newTap(m.side)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := texts(feedParts(&tap, m.text))
		runtime.ReadMemStats(&after)
		if len(got) != 1 || !strings.HasPrefix(got[0], name+" a ") {
			t.Errorf("%s: got %q", name, got)
		}
		if got := after.TotalAlloc - before.TotalAlloc; got > maxAlloc {
			t.Errorf("%s: %d bytes were allocated for a message of %d, want at most %d", name, got, len(m.text), maxAlloc)
		}
	}
}

// The time per byte must not depend on the size.
func BenchmarkTap(b *testing.B) {
	for _, size := range []int{128, 64 << 10, 1 << 20, 16 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			text := large(size)["MSG"].text
			tap := newTap(wire.FromBroker)
			b.SetBytes(int64(len(text)))
			b.ReportAllocs()
			for b.Loop() {
				feedParts(&tap, text)
			}
		})
	}
}

func TestRecordIsBounded(t *testing.T) {
	r := &record{subs: map[string]*subscription{}}
	for i := range 1000 {
		e := operation{kind: wire.Sub, text: fmt.Sprint("SUB ", i)}
		r.beforeSend(start, ToBroker, &e)
		r.beforeSend(start, ToBroker, &e) // a repeated line is only counted
	}
	text := r.transcript(func(time.Time) string { return "" })
	if n := strings.Count(text, "\n"); n != 1+recordHead+1+recordTail {
		t.Errorf("%d lines are kept", n)
	}
	for _, part := range []string{"SUB 0  (2 times)\n", "… 744 more\n", "SUB 999  (2 times)\n"} {
		if !strings.Contains(text, part) {
			t.Errorf("the transcript lacks %q:\n%s", part, text)
		}
	}
}

func TestSubscriptionsOfARecord(t *testing.T) {
	r := &record{subs: map[string]*subscription{}}
	feed := func(side wire.Side, text string) {
		tap := newTap(side)
		d := ToBroker
		if side == wire.FromBroker {
			d = FromBroker
		}
		for _, e := range tap.feed([]byte(text)) {
			r.beforeSend(start, d, &e)
			r.afterDelivery(d, &e)
		}
	}
	feed(wire.FromClient, "SUB a.* 1\r\nSUB a.> 2\r\nSUB b 3\r\nUNSUB 3\r\n")
	feed(wire.FromBroker, "MSG a.b 1 0\r\n\r\n")
	feed(wire.FromClient, "UNSUB 1 3\r\nSUB _INBOX.x 4\r\n") // 3 messages since the SUB
	for subject, want := range map[string]int{"a.*": 2, "a.>": 1, "a.b": 2, "a.b.c": 1, "b": 0, ">": 0} {
		if got := r.countCovering(subject); got != want {
			t.Errorf("%d subscriptions get %q, want %d", got, subject, want)
		}
	}
	feed(wire.FromBroker, "MSG a.b 1 0\r\n\r\nMSG a.b 1 0\r\n\r\n") // the last one allowed by UNSUB
	if got := r.countCovering("a.b"); got != 1 {
		t.Errorf("%d subscriptions after the last message, want 1", got)
	}
	if got := r.subscriptions((*subscription).inEffect); !slices.Equal(got, []string{"a.>"}) {
		t.Errorf("lasting are %q", got)
	}
}

func TestTimelineIsBounded(t *testing.T) {
	var l timeline
	for i := range 3 * timelineLimit {
		l.add(event{at: start, text: fmt.Sprint(i)})
	}
	if len(l.events) > timelineLimit || len(l.events)+l.dropped != 3*timelineLimit {
		t.Errorf("%d events are kept and %d dropped", len(l.events), l.dropped)
	}
}

// A message with a mapped subject is recognized by its payload, unless another message could be meant.
func TestMappedMessagesAreMatched(t *testing.T) {
	for name, c := range map[string]struct {
		payload, fromClient, fromBroker string
		missed                          []int
	}{
		"mapped":                 {"x", "", "MSG new 1 1\r\nx\r\n", []int{1}},
		"mapped and empty":       {"", "", "MSG new 1 0\r\n\r\n", []int{1}},
		"to two subscribers":     {"x", "", "MSG new 1 1\r\nx\r\nMSG new 2 1\r\nx\r\n", []int{1}},
		"not mapped, to two":     {"x", "", "MSG old 1 1\r\nx\r\nMSG old 2 1\r\nx\r\n", []int{1}},
		"another payload":        {"x", "", "MSG new 1 1\r\ny\r\n", []int{1, 2}},
		"published by a client":  {"x", "PUB new 1\r\nx\r\n", "MSG new 1 1\r\nx\r\n", []int{1, 2}},
		"a status of the broker": {"", "", "HMSG reply 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", []int{1, 2}},
	} {
		var m messages
		m.add("lost", []byte(c.payload))
		m.add("old", []byte(c.payload))
		toTap, fromTap := newTap(wire.FromClient), newTap(wire.FromBroker)
		for _, op := range toTap.feed([]byte(c.fromClient)) {
			m.markDelivered(ToBroker, &op)
		}
		for _, op := range fromTap.feed([]byte(c.fromBroker)) {
			m.markDelivered(FromBroker, &op)
		}
		if got := m.missed(">"); !slices.Equal(got, c.missed) {
			t.Errorf("%s: missed are %v, want %v", name, got, c.missed)
		}
	}
}

// A stream delivers a client's older message. That is not the mapped form of a lost one with the same payload.
func TestReplayHidesNoLostMessage(t *testing.T) {
	var m messages
	toTap, fromTap := newTap(wire.FromClient), newTap(wire.FromBroker)
	m.markDelivered(ToBroker, &toTap.feed([]byte("PUB stored 1\r\nx\r\n"))[0])
	m.add("lost", []byte("x"))
	m.markDelivered(FromBroker, &fromTap.feed([]byte("MSG stored 1 1\r\nx\r\n"))[0])
	if got := m.missed("lost"); !slices.Equal(got, []int{1}) {
		t.Errorf("missed are %v", got)
	}
}

func TestMessagesAreMatched(t *testing.T) {
	var m messages
	for _, data := range []string{"x", "y", "x"} {
		m.add("a", []byte(data))
	}
	m.add("b", []byte("x"))
	hand := func(data string) {
		tap := newTap(wire.FromBroker)
		for _, e := range tap.feed([]byte(fmt.Sprintf("MSG a 1 %d\r\n%s\r\n", len(data), data))) {
			m.markDelivered(FromBroker, &e)
		}
	}
	hand("x") // the first of two equal messages
	hand("z") // not from Publish
	if got := m.missed("*"); !slices.Equal(got, []int{2, 3, 4}) {
		t.Errorf("missed are %v", got)
	}
	hand("x")
	hand("x")
	m.unmarkDelivered(3)
	if got := m.missed("a"); !slices.Equal(got, []int{2, 3}) {
		t.Errorf("missed are %v", got)
	}
	hand("x")
	if got := m.missed("a"); !slices.Equal(got, []int{2}) {
		t.Errorf("missed are %v", got)
	}
	for range messagesLimit {
		m.add("c", nil)
	}
	if len(m.list) > messagesLimit || m.list[0].subject != "c" {
		t.Errorf("%d messages are remembered, the first of %q", len(m.list), m.list[0].subject)
	}
	tap := newTap(wire.FromBroker)
	for _, e := range tap.feed([]byte("MSG c 1 0\r\n\r\n")) {
		m.markDelivered(FromBroker, &e)
	}
	if got := m.missed("c"); len(got) != len(m.list)-1 {
		t.Errorf("%d of %d are missed", len(got), len(m.list))
	}
}

func TestExcerptOutlastsAHeartbeat(t *testing.T) {
	var lines transcript
	for i := range 20 {
		lines.add(line{to: ToBroker, kind: wire.Sub, text: fmt.Sprint(i)})
	}
	for range 2 * recordTail {
		lines.add(line{to: ToBroker, kind: wire.Ping, text: "PING"})
		lines.add(line{to: FromBroker, kind: wire.Pong, text: "PONG"})
	}
	got := strings.Join(strings.Fields(lines.excerpt(func(time.Time) string { return "" })), " ")
	if want := "> 14 > 15 > 16 > 17 > 18 > 19 > PING < PONG"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
