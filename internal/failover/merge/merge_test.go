package merge

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

func TestKeyOf(t *testing.T) {
	type parts struct{ subject, reply, header, payload string }
	const start, hop1, hop2 = "NATS/1.0\r\n", "Nats-Trace-Hop: 1\r\n", "Nats-Trace-Hop: 2.1\r\n"
	for _, c := range []struct {
		name    string
		a, b    parts
		isEqual bool
	}{
		{"copies", parts{"s", "r", start + "A: 1\r\n\r\n", "p"}, parts{"s", "r", start + "A: 1\r\n\r\n", "p"}, true},
		{"subject", parts{subject: "a"}, parts{subject: "b"}, false},
		{"payload", parts{payload: "on"}, parts{payload: "off"}, false},
		{"reply subject", parts{reply: "a"}, parts{reply: "b"}, false},
		{"no reply subject", parts{reply: "a"}, parts{}, false},
		{"subject and reply subject swapped", parts{subject: "a", reply: "b"}, parts{subject: "b", reply: "a"}, false},
		{"subject equal to payload", parts{subject: "a", payload: "a"}, parts{subject: "b", payload: "b"}, false},
		{"header or payload", parts{header: start + "\r\n"}, parts{payload: start + "\r\n"}, false},
		{"value of a header", parts{header: start + "A: 1\r\n\r\n"}, parts{header: start + "A: 2\r\n\r\n"}, false},
		{"order of headers", parts{header: start + "A: 1\r\nB: 2\r\n\r\n"}, parts{header: start + "B: 2\r\nA: 1\r\n\r\n"}, false},
		{"other hop", parts{header: start + hop1 + "\r\n"}, parts{header: start + hop2 + "\r\n"}, true},
		{"no hop", parts{header: start + hop1 + "A: 1\r\n\r\n"}, parts{header: start + "A: 1\r\n\r\n"}, true},
		{"header after the hop", parts{header: start + hop1 + "A: 1\r\n\r\n"}, parts{header: start + hop1 + "A: 2\r\n\r\n"}, false},
		{"hop in the payload", parts{payload: hop1}, parts{payload: hop2}, false},
	} {
		key := func(p parts) Key {
			return KeyOf([]byte(p.subject), []byte(p.reply), []byte(p.header), []byte(p.payload))
		}
		if got := key(c.a) == key(c.b); got != c.isEqual {
			t.Errorf("%s: keys are equal: %t, want %t", c.name, got, c.isEqual)
		}
	}
}

func TestHeldQueueGrowsAndWrapsAround(t *testing.T) {
	for _, c := range []struct{ before, burst, ring int }{{0, 4, 4}, {3, 4, 4}, {3, 5, 8}, {1001, 100, 128}} {
		q := queue[int]{bytes: new(int)}
		for range c.before { // moves the start of the ring
			q.add(0, 10, epoch)
			q.take(0)
		}
		var want, got []int
		for i := range c.burst {
			*q.add(Key(i%2), 10, epoch) = i
			want = append(want, i)
		}
		q.take(1) // the oldest with this key, which is not the oldest of all
		want = slices.Delete(want, 1, 2)
		for q.len() > 0 {
			got = append(got, q.oldest().value)
			q.take(q.oldest().key)
		}
		if !slices.Equal(got, want) || len(q.ring) != c.ring || *q.bytes != 0 || len(q.byKey) != 0 {
			t.Errorf("%+v: got %v, a ring of %d, %d bytes and %d keys", c, got, len(q.ring), *q.bytes, len(q.byKey))
		}
	}
}

func TestHeldQueueFreesMemory(t *testing.T) {
	q := queue[[]byte]{bytes: new(int)}
	q.add(0, 0, epoch)
	large := q.add(1, MaxHeld, epoch)
	*large = []byte("large")
	if *q.bytes < MaxHeld {
		t.Error("the memory is not full")
	}
	q.take(1)
	if *large != nil || *q.bytes > heldOverhead {
		t.Error("a large message stays while an older one is held")
	}
	for range maxIdleRing {
		q.add(0, 0, epoch)
	}
	q.shrink()
	for range maxIdleRing + 1 {
		if e, _ := q.take(0); e == nil {
			t.Fatal("shrink has removed a message")
		}
	}
	q.shrink()
	if q.ring != nil || *q.bytes != 0 {
		t.Errorf("a ring of %d and %d bytes remain", len(q.ring), *q.bytes)
	}
}

// steady is a merge whose lines are in step. Each message has another key, and one line is 100 messages ahead.
type steady struct {
	merge         *Merge[[]byte]
	isSecondAhead bool
	payload       []byte
	next          Key
	now           time.Time
}

func newSteady(isSecondAhead bool) *steady {
	s := &steady{merge: New[[]byte](new(Memory)), isSecondAhead: isSecondAhead, payload: make([]byte, 128), now: epoch}
	s.merge.Expect()
	s.merge.Subscribed(s.now)
	for range 500_000 { // until the counts from the start are gone
		s.pair()
	}
	return s
}

// pair passes one message to each line. The clock runs as for 50,000 messages a second.
func (s *steady) pair() {
	const lead, gap = 100, 20 * time.Microsecond
	onMain, onSecond := s.next+lead, s.next
	if s.isSecondAhead {
		onMain, onSecond = onSecond, onMain
	}
	s.next++
	s.now = s.now.Add(gap)
	s.merge.FromMain(onMain, s.now)
	if _, hold := s.merge.FromSecond(onSecond, len(s.payload), s.now); hold != nil {
		*hold = append((*hold)[:0], s.payload...)
	}
	if s.next%Key(Overlap/gap) == 0 {
		s.merge.Compare(liveness.Answers{Sent: s.now}, liveness.Answers{Sent: s.now})
	}
}

var orders = []struct {
	name          string
	isSecondAhead bool
}{{"main first", false}, {"second first", true}}

func TestSteadyStateAllocatesNothingPerMessage(t *testing.T) {
	testenv.NeedAll(t)
	const generation = 100_000 // pairs
	for _, order := range orders {
		s := newSteady(order.isSecondAhead)
		allocs := testing.AllocsPerRun(1, func() {
			for range generation {
				s.pair()
			}
		})
		// Each generation has a new map, so that the memory of a burst does not stay.
		if allocs > 50 || !s.merge.Standing().IsComplete() {
			t.Errorf("%s: %v allocations for %d messages: %+v", order.name, allocs, generation, s.merge.Standing())
		}
	}
}

func BenchmarkPair(b *testing.B) {
	for _, order := range orders {
		b.Run(order.name, func(b *testing.B) {
			s := newSteady(order.isSecondAhead)
			b.ReportAllocs()
			for b.Loop() {
				s.pair()
			}
		})
	}
}

func BenchmarkKeyOf(b *testing.B) {
	subject, payload := []byte("orders.new"), make([]byte, 128)
	b.ReportAllocs()
	for b.Loop() {
		KeyOf(subject, nil, nil, payload)
	}
}
