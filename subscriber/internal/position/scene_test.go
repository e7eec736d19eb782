package position

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// startNew and startWith begin a consumer in a stream that is known to have kept its end.
func (c *Cursor) startNew(s *jsapi.Stream, now time.Time) jsapi.ConsumerConfig {
	return c.NewConsumer(s, Settings{Subject: "a", RequestedAt: now}, now, now)
}

func (c *Cursor) startWith(s *jsapi.Stream, existing *jsapi.Consumer, now time.Time) {
	c.ContinueWith(s, existing, Settings{Subject: "a", RequestedAt: now}, false, now)
}

// scene plays the server and package subscriber for one Cursor. Its messages are words.
type scene struct {
	*testing.T
	now time.Time

	created   time.Time
	replicas  int
	messages  []word
	lastSeq   uint64
	lastTime  time.Time
	server    Connection
	consumer  *jsapi.Consumer // nil before the first start, and after a deletion
	padding   int             // bytes in each message
	downloads int

	cursor Cursor
	seen   []string // since the last call of want
}

type word struct {
	jsapi.Message
	text string
}

func newScene(t *testing.T, isDurable bool) *scene {
	now := time.Unix(1e9, 0)
	return &scene{T: t, now: now, created: now, cursor: NewCursor(isDurable, FromBeginning())}
}

func (s *scene) tick() time.Time {
	s.now = s.now.Add(time.Second)
	return s.now
}

func (s *scene) publish(words string) {
	for text := range strings.FieldsSeq(words) {
		s.lastSeq, s.lastTime = s.lastSeq+1, s.tick()
		s.messages = append(s.messages, word{jsapi.Message{Seq: s.lastSeq, Time: s.lastTime}, text})
	}
}

// keepOnly removes the stream's end after n messages.
func (s *scene) keepOnly(n int) {
	s.messages = s.messages[:n]
	s.lastSeq, s.lastTime = s.messages[n-1].Seq, s.messages[n-1].Time
}

func (s *scene) purge() { s.messages = nil }

// restore replaces the stream by a backup of its first n messages.
func (s *scene) restore(n int) {
	s.keepOnly(n)
	s.created = s.tick()
}

func (s *scene) recreate() {
	s.messages, s.lastSeq, s.consumer, s.created = nil, 0, nil, s.tick()
}

func (s *scene) disconnect() {
	s.server.Number++
	s.cursor.HandleLoss(s.now, s.tick())
}

func (s *scene) restartServer() {
	s.disconnect()
	s.server.ServerID += "x"
}

func (s *scene) stream() *jsapi.Stream {
	state := jsapi.StreamState{Messages: uint64(len(s.messages)), FirstSeq: s.lastSeq + 1, LastSeq: s.lastSeq, LastTime: s.lastTime}
	state.Bytes = state.Messages * uint64(s.padding)
	if len(s.messages) > 0 {
		state.FirstSeq, state.FirstTime = s.messages[0].Seq, s.messages[0].Time
	}
	config := jsapi.StreamConfig{Name: "S", Subjects: []string{"a"}, Replicas: s.replicas}
	return &jsapi.Stream{Config: config, Created: s.created, Timestamp: s.tick(), State: state}
}

func (s *scene) find(matches func(word) bool) (m jsapi.Message, _ error) {
	if i := slices.IndexFunc(s.messages, matches); i >= 0 {
		m = s.messages[i].Message
	}
	return m, nil
}

func (s *scene) Message(seq uint64) (jsapi.Message, error) {
	s.downloads++
	return s.find(func(w word) bool { return w.Seq == seq })
}

func (s *scene) FirstMessageFrom(t time.Time) (jsapi.Message, error) {
	return s.find(func(w word) bool { return !w.Time.Before(t) })
}

func (s *scene) PlaceOf(time.Time) (TimePlace, error) { return TimePlace{}, ErrRefused }
func (s *scene) MayGet(uint64) bool                   { return true }
func (s *scene) HasLostAnswer() bool                  { return false }

func (s *scene) pending() []word {
	return slices.DeleteFunc(slices.Clone(s.messages), func(w word) bool { return w.Seq <= s.consumer.Delivered.Stream })
}

// start makes the calls of one start, in the order of package subscriber.
func (s *scene) start() {
	c := &s.cursor
	if !c.durable {
		s.consumer = nil
	}
	q, stream := c.BeginStart(), s.stream()
	c.BeforeConsumerRequest(q)
	if err := c.Plan(q, stream, s.consumer, true, s.server); err != nil {
		s.Fatal(err)
	}
	_ = q.Run(s) // only PlaceOf fails
	if s.consumer != nil && c.MustDelete(q) {
		s.seen, s.consumer = append(s.seen, "(consumer deleted)"), nil
	}
	c.Conclude(q, s.consumer)
	if s.consumer != nil {
		c.startWith(stream, s.consumer, s.now)
	} else {
		s.createConsumer(c.startNew(stream, s.now))
	}
	s.consumer.NumPending = uint64(len(s.pending()))
	c.ConsumerStarted(s.consumer, s.now)
	c.identity.ConsumerStarted(stream, s.consumer, c.durable, s.now)
	c.AddRequest(&jsapi.Pull{Batch: 100}, s.now)
}

func (s *scene) createConsumer(config jsapi.ConsumerConfig) {
	first := max(config.StartSeq, 1)
	if config.StartTime != nil {
		first = s.lastSeq + 1
		if m, _ := s.FirstMessageFrom(*config.StartTime); m.Seq > 0 {
			first = m.Seq
		}
	}
	at := jsapi.Position{Stream: first - 1}
	s.consumer = &jsapi.Consumer{Name: "c", Config: config, Created: s.now, Delivered: at, AckFloor: at}
}

// deliver passes one message to the Cursor, and to the queue.
func (s *scene) deliver(w word, pending int) (DeliveryKind, ID) {
	s.consumer.Delivered = jsapi.Position{Consumer: s.consumer.Delivered.Consumer + 1, Stream: w.Seq}
	d := &jsapi.Delivery{Consumer: []byte("c"), Times: 1, ConsumerSeq: s.consumer.Delivered.Consumer,
		StreamSeq: w.Seq, Stored: w.Time.UnixNano(), Pending: uint64(pending)}
	op := &wire.Op{Content: []byte(w.text + strings.Repeat(" ", s.padding) + "\r\n")}
	kind := s.cursor.HandleDelivery(op, d, "ack", false, s.now)
	s.cursor.AdmitNext(IDOf(d), op, s.now)
	return kind, IDOf(d)
}

// receive lets the program handle all messages of the present consumer, and records the reports.
func (s *scene) receive() {
	c, pending := &s.cursor, s.pending()
	for i, w := range pending {
		kind, id := s.deliver(w, len(pending)-i-1)
		if kind == OutOfSync {
			return
		}
		if kind == NewDelivery && (!c.durable || c.Begin(id) > 0) {
			s.seen = append(s.seen, w.text)
			c.Finish(nil, 1, s.tick)
		}
		s.consumer.AckFloor = s.consumer.Delivered
	}
	if isDue, _ := c.NextTasks(s.tick()); isDue {
		c.EndCheck(c.BeginCheck(s.now), s.stream(), "a", s.now)
	}
	for _, report := range slices.Concat(c.TakeReports(s.now), c.TakeReports(s.tick())) {
		s.seen = append(s.seen, describe(report))
	}
}

// read starts consumers until one can stay.
func (s *scene) read() {
	for starts := 0; starts == 0 || s.cursor.Agenda().NeedsRestart; starts++ {
		if starts == 3 {
			s.Fatal("the reader starts again and again")
		}
		s.start()
		s.receive()
	}
}

func describe(r Report) string {
	switch {
	case r.NoneMissed:
		return "(none missed)"
	case r.Err == errStreamRecreated:
		return "(new stream)"
	case r.Err != nil:
		return "(lost end)"
	case r.Dropped > 0:
		return fmt.Sprintf("(%d dropped)", r.Dropped)
	}
	return "(unknown)"
}

// want checks the messages and reports since its last call.
func (s *scene) want(text string) {
	s.Helper()
	if got := strings.Join(s.seen, " "); got != text {
		s.Fatalf("got %q, want %q", got, text)
	}
	s.seen = nil
}

// hasRead returns a scene whose reader has handled these words.
func hasRead(t *testing.T, isDurable bool, words string) *scene {
	s := newScene(t, isDurable)
	s.publish(words)
	s.read()
	s.want(words)
	return s
}

// forBoth runs a script for Replay and for Durable.
func forBoth(t *testing.T, words string, script func(*scene)) {
	t.Run("Replay", func(t *testing.T) { script(hasRead(t, false, words)) })
	t.Run("Durable", func(t *testing.T) { script(hasRead(t, true, words)) })
}
