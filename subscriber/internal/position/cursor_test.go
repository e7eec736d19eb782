package position

import (
	"math/rand/v2"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// simulated is a simple model of a stream and its consumers. The cursor gets its information from it.
type simulated struct {
	created  time.Time
	clock    int64
	first    uint64
	messages []int64 // when each was stored; the first has the sequence `first`
	ids      []int   // what each is
}

func (s *simulated) last() uint64 { return s.first + uint64(len(s.messages)) - 1 }

func (s *simulated) add(id int) {
	s.clock++
	s.messages, s.ids = append(s.messages, s.clock), append(s.ids, id)
}

func (s *simulated) drop(n int) {
	n = min(n, len(s.messages))
	s.first += uint64(n)
	s.messages, s.ids = s.messages[n:], s.ids[n:]
}

func (s *simulated) info() *jsapi.Stream {
	return &jsapi.Stream{Created: s.created, Timestamp: time.Unix(0, s.clock), Config: jsapi.StreamConfig{Subjects: []string{"a"}},
		State: jsapi.StreamState{Messages: uint64(len(s.messages)), FirstSeq: s.first, LastSeq: s.last()}}
}

// start returns the index of the first message that a consumer delivers.
func (s *simulated) start(c jsapi.ConsumerConfig) int {
	switch c.DeliverPolicy {
	case jsapi.DeliverAll:
		return 0
	case jsapi.DeliverTime:
		for i, at := range s.messages {
			if at >= c.StartTime.UnixNano() {
				return i
			}
		}
		return len(s.messages)
	}
	if c.StartSeq < s.first {
		return 0
	}
	return int(c.StartSeq - s.first)
}

// consumer returns a new consumer that starts at this index.
func (s *simulated) consumer(at int) *jsapi.Consumer {
	return &jsapi.Consumer{Name: "c", NumPending: uint64(len(s.messages) - at), Delivered: jsapi.Position{Stream: s.first + uint64(at) - 1}}
}

// Whatever happens to the stream and to the connection, each message is received once, in order. Missing
// messages are counted, except those that were lost with the end of a stream: their number is not known.
func TestCursorAcceptsEachMessageOnce(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 17))
		s := &simulated{created: time.Unix(1, 0), clock: 1000, first: 1}
		next := 0 // the id of the next message
		for range rng.IntN(4) {
			s.add(-1) // before we began
		}
		var c Cursor
		taken, lastTaken := 0, -1
		uncounted := false
		for round := range 12 {
			if round > 0 { // what happens while we are away
				for range rng.IntN(6) {
					s.add(next)
					next++
				}
				switch rng.IntN(8) {
				case 0:
					s.drop(rng.IntN(8))
				case 1: // deleted and created again
					s.created = s.created.Add(time.Second)
					s.first, s.messages, s.ids = 1, nil, nil
					uncounted = true
				case 2: // the broker has lost the end, and continues with these numbers
					if n := rng.IntN(3); n < len(s.messages) {
						s.messages, s.ids = s.messages[:len(s.messages)-n], s.ids[:len(s.ids)-n]
						uncounted = uncounted || n > 0
					}
				}
				for range rng.IntN(6) {
					s.add(next)
					next++
				}
			}
			for again := true; again; {
				again = false
				config := c.startNew(s.info(), time.Time{})
				at := s.start(config)
				if at > len(s.messages) {
					t.Fatalf("seed %d: begins after the end: %+v of %+v", seed, config, s)
				}
				c.ConsumerStarted(s.consumer(at), time.Time{})
				lost := rng.IntN(10) // of the deliveries, this one is
				for k := 1; at < len(s.messages); k, at = k+1, at+1 {
					if rng.IntN(3) == 0 && round > 0 {
						s.add(next)
						next++
					}
					if k == lost {
						continue
					}
					d := jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: uint64(k), StreamSeq: s.first + uint64(at),
						Stored: s.messages[at], Pending: uint64(len(s.messages) - at - 1)}
					v := c.handleDelivery(&d, "", time.Time{})
					if v == OutOfSync {
						again = true
						break
					}
					if v != NewDelivery {
						continue
					}
					if id := s.ids[at]; id <= lastTaken {
						t.Fatalf("seed %d, round %d: took %d behind %d", seed, round, id, lastTaken)
					} else {
						lastTaken = id
						taken++
					}
				}
			}
		}
		// The last delivery may have been lost: a heartbeat tells, or the next round.
		config := c.startNew(s.info(), time.Time{})
		c.ConsumerStarted(s.consumer(s.start(config)), time.Time{})
		for at, k := s.start(config), 1; at < len(s.messages); at, k = at+1, k+1 {
			d := jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: uint64(k), StreamSeq: s.first + uint64(at), Stored: s.messages[at]}
			if c.handleDelivery(&d, "", time.Time{}) == NewDelivery {
				taken++
			}
		}
		counted := int64(c.ledger.loss.dropped)
		if !uncounted && int64(taken)+counted != int64(next) {
			t.Fatalf("seed %d: took %d and missed %d of %d", seed, taken, counted, next)
		}
	}
}

func TestCursorDetectsMissingMessages(t *testing.T) {
	c := Cursor{}
	c.startNew(&jsapi.Stream{Created: time.Unix(1, 0)}, time.Time{})
	c.ConsumerStarted(&jsapi.Consumer{Name: "c"}, time.Time{})
	c.awaited = 10
	take := func(n uint64) {
		if v := c.handleDelivery(&jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: n, StreamSeq: n}, "", time.Time{}); v != NewDelivery {
			t.Fatalf("delivery %d: %v", n, v)
		}
	}
	take(1)
	take(2)
	if !c.HandleStatus(&jsapi.Status{Kind: jsapi.Idle, ConsumerSeq: 2, StreamSeq: 9}, time.Time{}, time.Time{}) || c.ledger.position != 9 {
		t.Errorf("all has come, and it looked up to 9: %+v", c)
	}
	if c.HandleStatus(&jsapi.Status{Kind: jsapi.Idle, ConsumerSeq: 3, StreamSeq: 10}, time.Time{}, time.Time{}) {
		t.Error("the third delivery has not arrived, and it was not noticed")
	}
	if !c.HandleStatus(&jsapi.Status{Kind: jsapi.Over, Left: 8}, time.Time{}, time.Time{}) || c.awaited != 0 {
		t.Errorf("%d messages are expected, want none", c.awaited)
	}
	if c.HandleStatus(&jsapi.Status{Kind: jsapi.Gone}, time.Time{}, time.Time{}) {
		t.Error("the consumer is gone, and it was not noticed")
	}
}

// Some versions of nats-server report another creation time for the same stream after a restart.
func TestCursorWhenCreatedChanges(t *testing.T) {
	stream := func(created, first int64, lastSeq uint64) *jsapi.Stream {
		return &jsapi.Stream{Created: time.Unix(created, 0), State: jsapi.StreamState{Messages: lastSeq, FirstSeq: 1, LastSeq: lastSeq, FirstTime: time.Unix(first, 0)}}
	}
	deliver := func(c *Cursor, stored int64) DeliveryKind {
		c.ConsumerStarted(&jsapi.Consumer{Name: "c", NumPending: 1}, time.Time{})
		return c.handleDelivery(&jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: 1, StreamSeq: 11, Stored: stored * 1e9}, "", time.Time{})
	}
	for name, tc := range map[string]struct {
		now    *jsapi.Stream
		stored int64 // when message 11 was stored; 0 if the cursor need not check that
		isNew  bool
	}{
		"the same messages":           {stream(30, 10, 12), 20, false},
		"only newer messages":         {stream(30, 31, 12), 0, true},
		"fewer messages":              {stream(5, 6, 3), 0, true},
		"others, by an earlier clock": {stream(5, 6, 12), 7, true},
	} {
		c := Cursor{}
		c.startNew(stream(1, 10, 10), time.Time{})
		deliver(&c, 20)
		config := c.startNew(tc.now, time.Time{})
		if tc.stored > 0 && deliver(&c, tc.stored) == OutOfSync {
			config = c.startNew(tc.now, time.Time{})
		}
		if (c.ledger.loss.err != nil) != tc.isNew || (config.DeliverPolicy == jsapi.DeliverAll) != tc.isNew || !tc.isNew && config.StartSeq != 11 {
			t.Errorf("%s: recreated is %v, and the consumer is %+v", name, (c.ledger.loss.err != nil), config)
		}
	}
}

// The stream has lost its end, and now has another subject at the sequence of our last message.
func TestCursorProvesNothingAfterAReusedSequence(t *testing.T) {
	for _, late := range []bool{false, true} {
		stream := &jsapi.Stream{Created: time.Unix(1, 0), State: jsapi.StreamState{FirstSeq: 1, LastSeq: 5, Messages: 5}}
		consumer := &jsapi.Consumer{Name: "c"}
		if late {
			stream.State = jsapi.StreamState{FirstSeq: 1, LastSeq: 6, Messages: 6}
			consumer.NumPending = 1
		}
		c := Cursor{identity: Identity{created: stream.Created}, lastSeq: 5, ledger: ledger{position: 5}}
		c.HandleLoss(time.Time{}, time.Time{})
		c.startNew(stream, time.Time{})
		c.ConsumerStarted(consumer, time.Time{})
		if late {
			c.handleDelivery(&jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: 1, StreamSeq: 6, Times: 1}, "", time.Time{})
		}
		if config := c.startNew(stream, time.Time{}); !c.identity.needsRestart || config.DeliverPolicy != jsapi.DeliverTime {
			t.Errorf("with a late message %v, the next consumer is %+v", late, config)
		}
		c.ConsumerStarted(&jsapi.Consumer{Name: "c"}, time.Time{})
		c.EndCheck(c.BeginCheck(time.Time{}), stream, "", time.Time{})
		reports := c.TakeReports(time.Time{})
		if len(reports) != 1 || reports[0].NoneMissed {
			t.Errorf("with a late message %v: %+v", late, reports)
		}
	}
}
