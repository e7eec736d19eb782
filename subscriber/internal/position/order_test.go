package position

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// orderModel is a consumer, and a reader that gets some of its deliveries and states, in any order.
type orderModel struct {
	random     *rand.Rand
	now        time.Time
	faultEvery int

	delivered, floor jsapi.Position
	unacked          map[uint64]uint64 // the number of the first delivery, by sequence
	limit, requests  int

	inFlight []func()
	order    order
	held     map[uint64]bool
}

func (m *orderModel) state() *jsapi.Consumer {
	return &jsapi.Consumer{Delivered: m.delivered, AckFloor: m.floor, Unacked: len(m.unacked),
		Requests: m.requests, Config: jsapi.ConsumerConfig{MaxAckPending: m.limit}}
}

// send drops an arrival, delays it, or makes it at once.
func (m *orderModel) send(arrive func()) {
	switch m.random.IntN(m.faultEvery) {
	case 0:
	case 1:
		m.inFlight = append(m.inFlight, arrive)
	default:
		arrive()
	}
}

func (m *orderModel) arriveLate() {
	if len(m.inFlight) > 0 {
		i := m.random.IntN(len(m.inFlight))
		m.inFlight[i]()
		m.inFlight = slices.Delete(m.inFlight, i, i+1)
	}
}

func (m *orderModel) deliver(seq uint64) {
	m.delivered.Consumer++
	d := jsapi.Delivery{StreamSeq: seq, ConsumerSeq: m.delivered.Consumer}
	m.send(func() {
		m.held[seq] = true
		m.order.handleDelivery(&d, m.now)
	})
}

func (m *orderModel) deliverNew() {
	if len(m.unacked) < m.limit {
		m.delivered.Stream += 1 + m.random.Uint64N(2) // over another subject
		m.unacked[m.delivered.Stream] = m.delivered.Consumer + 1
		m.deliver(m.delivered.Stream)
	}
}

func (m *orderModel) withUnacked(f func(seq uint64)) func() {
	return func() {
		if all := slices.Sorted(maps.Keys(m.unacked)); len(all) > 0 {
			f(all[m.random.IntN(len(all))])
		}
	}
}

// finish is an ack of any reader, or a removal.
func (m *orderModel) finish(seq uint64) {
	delete(m.unacked, seq)
	m.floor = m.delivered
	for seq, number := range m.unacked {
		m.floor = jsapi.Position{Stream: min(m.floor.Stream, seq-1), Consumer: min(m.floor.Consumer, number-1)}
	}
}

func (m *orderModel) requestState() {
	state, requestedAt := m.state(), m.now
	isRecount := m.random.IntN(4) == 0
	m.send(func() {
		m.order.handleState(state, requestedAt)
		if isRecount {
			clear(m.held)
			m.order.restart(state)
		}
	})
}

func (m *orderModel) share() {
	m.requests = 2
	m.limit = max(1, m.limit-m.random.IntN(8)) // a second reader does not lower it at once
}

func (m *orderModel) raise() {
	if m.requests > 1 {
		m.now = m.now.Add(EarlyCheckDelay)
	}
	m.requests = 1
	m.limit = 4
}

func TestOrderPassesNoMissingMessage(t *testing.T) {
	for seed := range testenv.Pick(5000, 20_000, 500_000) {
		m := &orderModel{random: rand.New(rand.NewPCG(uint64(seed), 0)), now: time.Unix(1, 0),
			unacked: map[uint64]uint64{}, held: map[uint64]bool{}, limit: 1, faultEvery: 3 + seed%4}
		m.order = orderAt(m.state())
		steps := []func(){m.deliverNew, m.deliverNew, m.withUnacked(m.deliver), m.withUnacked(m.finish),
			m.withUnacked(m.finish), m.requestState, m.requestState, m.arriveLate, m.share, m.raise}
		for step := range 100 {
			steps[m.random.IntN(len(steps))]()
			for seq := range m.unacked {
				if !m.held[seq] && m.order.allows(seq+1) {
					t.Fatalf("seed %d, step %d: message %d is missing, but the order is %+v", seed, step, seq, m.order)
				}
			}
		}
	}
}

// The run handles the messages up to 1000. Then its consumer is reset, or its stream is replaced.
func TestMessageBeforeANewPositionIsNotAckedUnread(t *testing.T) {
	for _, tc := range []struct{ start, position, unread uint64 }{{999, 500, 400}, {999, 1000, 900}, {0, 500, 400}} {
		var c Cursor
		handleAfter := func(position, n uint64) {
			at := jsapi.Position{Stream: position}
			c.order = orderAt(&jsapi.Consumer{Delivered: at, AckFloor: at})
			for seq := position + 1; seq <= position+n; seq++ {
				id := ID{seq: seq}
				c.unacked.add(&jsapi.Delivery{StreamSeq: seq}, "ack")
				c.AdmitNext(id, new(wire.Op), time.Time{})
				c.Begin(id)
				c.Finish(nil, 1, func() time.Time { return time.Time{} })
			}
		}
		handleAfter(tc.start, 1000-tc.start)
		c.ForgetUnacked(false)
		handleAfter(tc.position, 5*jsapi.MaxPrefetch)
		if c.unacked.wasHandled(ID{seq: tc.unread}) || !c.unacked.wasHandled(ID{seq: 1001}) {
			t.Errorf("from %d, all after %d count as handled", tc.position, c.unacked.ownAfter)
		}
	}
}
