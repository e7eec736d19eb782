package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/subject"
)

// model is the expected content of a store, in simple data structures.
type model map[string]*modelStream

type modelStream struct {
	limits    Limits
	config    string
	last      uint64
	messages  []modelMessage
	consumers map[string]string // configuration and changes
}

type modelMessage struct {
	seq     uint64
	time    int64
	subject string
	header  string
	payload string
}

func (m modelMessage) size() uint64 {
	n := 30 + len(m.subject) + len(m.header) + len(m.payload)
	if m.header != "" {
		n += 4
	}
	return uint64(n)
}

func (m model) clone() model {
	c := make(model)
	for name, st := range m {
		copied := *st
		copied.messages = slices.Clone(st.messages)
		copied.consumers = maps.Clone(st.consumers)
		c[name] = &copied
	}
	return c
}

func (st *modelStream) append(now int64, m modelMessage) uint64 {
	st.last++
	m.seq, m.time = st.last, now
	st.messages = append(st.messages, m)
	st.enforce()
	return m.seq
}

func (st *modelStream) enforce() {
	if st.limits.PerSubject > 0 {
		count := make(map[string]uint64)
		for _, m := range slices.Backward(st.messages) {
			if count[m.subject]++; count[m.subject] > st.limits.PerSubject {
				st.remove(func(other modelMessage) bool { return other.seq == m.seq })
			}
		}
	}
	size := uint64(0)
	for _, m := range st.messages {
		size += m.size()
	}
	for len(st.messages) > 0 && (st.limits.Messages > 0 && uint64(len(st.messages)) > st.limits.Messages ||
		st.limits.Bytes > 0 && size > st.limits.Bytes) {
		size -= st.messages[0].size()
		st.messages = st.messages[1:]
	}
}

// remove returns the number of removed messages.
func (st *modelStream) remove(which func(modelMessage) bool) int {
	before := len(st.messages)
	st.messages = slices.DeleteFunc(slices.Clone(st.messages), which)
	return before - len(st.messages)
}

// differs describes the first difference between the store and the model, or returns "".
func (m model) differs(s *Store) string {
	if have, want := slices.Sorted(maps.Keys(s.Streams())), slices.Sorted(maps.Keys(m)); !slices.Equal(have, want) {
		return fmt.Sprintf("streams %v, want %v", have, want)
	}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if text := m[name].differs(s.Streams()[name]); text != "" {
			return fmt.Sprintf("stream %s: %s", name, text)
		}
	}
	return ""
}

func (st *modelStream) differs(real *Stream) string {
	state := real.State()
	first := st.last + 1
	if len(st.messages) > 0 {
		first = st.messages[0].seq
	}
	if state.First != first || state.Last != st.last || state.Messages != uint64(len(st.messages)) {
		return fmt.Sprintf("has %d messages, sequences %d to %d; want %d, sequences %d to %d", state.Messages, state.First, state.Last, len(st.messages), first, st.last)
	}
	if string(real.Config()) != st.config || real.limits != st.limits {
		return fmt.Sprintf("has the configuration %q %v, want %q %v", real.Config(), real.limits, st.config, st.limits)
	}
	size, at := uint64(0), uint64(0)
	subjects := make(map[string]Subject)
	for _, want := range st.messages {
		m, found, next := real.Next(at, nil, Budget{})
		if have := plain(m); !found || have != want {
			return fmt.Sprintf("the next message from %d on is %+v, want %+v", at, have, want)
		}
		at = next
		size += want.size()
		subjects[want.subject] = Subject{subjects[want.subject].Messages + 1, want.seq}
	}
	if m, found, _ := real.Next(at, nil, Budget{}); found {
		return fmt.Sprintf("has an additional message %+v", plain(m))
	}
	if state.Bytes != size {
		return fmt.Sprintf("has %d bytes, want %d", state.Bytes, size)
	}
	if have := maps.Collect(real.Subjects(nil)); !maps.Equal(have, subjects) {
		return fmt.Sprintf("has subjects %v, want %v", have, subjects)
	}
	consumers := make(map[string]string)
	for _, name := range real.Consumers() {
		c := real.Consumer(name)
		consumers[name] = string(c.Config()) + ":" + string(c.state)
		for _, change := range c.changes {
			consumers[name] += string(change)
		}
	}
	if !maps.Equal(consumers, st.consumers) {
		return fmt.Sprintf("has consumers %v, want %v", consumers, st.consumers)
	}
	return ""
}

// exceedsBound describes a stream whose files are too large or too many for its messages, or returns "". The bound holds
// whenever no compaction is due.
func (m model) exceedsBound(s *Store) string {
	if s.hasCompactionWork() || s.compactionFailed || s.awaitedSpace > 0 {
		return ""
	}
	smallest := s.cfg.minSegmentSize()
	for name, want := range m {
		var live, used int64
		for _, message := range want.messages {
			live += int64(entryHead + len(message.subject) + len(message.header) + len(message.payload))
		}
		segments := s.Streams()[name].segments
		for _, seg := range segments {
			used += int64(seg.size)
		}
		if used > 3*live+3*smallest || int64(len(segments)) > 4*live/smallest+2 {
			return fmt.Sprintf("stream %s has %d bytes of messages in %d files with %d bytes", name, live, len(segments), used)
		}
	}
	return ""
}

func plain(m Message) modelMessage {
	return modelMessage{m.Seq, m.Time, string(m.Subject), string(m.Header), string(m.Payload)}
}

// player makes the same random changes to a store and to its model.
type player struct {
	t     *testing.T
	rand  *rand.Rand
	store *Store
	model model
	now   int64
	// monotonic is a clock that is never set.
	monotonic int64
}

// errorf reports an error, unless the store could not write.
func (p *player) errorf(format string, args ...any) {
	if p.store.Err() == nil {
		p.t.Errorf(format, args...)
	}
}

var subjects = []string{"orders.new", "orders.paid", "orders.eu.paid", "prices", "a", "b"}

func (p *player) stream() (*Stream, *modelStream) {
	names := slices.Sorted(maps.Keys(p.model))
	if len(names) == 0 {
		return p.create()
	}
	name := names[p.rand.IntN(len(names))]
	return p.store.Streams()[name], p.model[name]
}

func (p *player) limits() (l Limits) {
	if p.rand.IntN(2) == 0 {
		l.PerSubject = uint64(p.rand.IntN(5))
	}
	if p.rand.IntN(3) == 0 {
		l.Messages = uint64(1 + p.rand.IntN(60))
	}
	if p.rand.IntN(3) == 0 {
		l.Bytes = uint64(500 + p.rand.IntN(5000))
	}
	if p.rand.IntN(4) == 0 {
		l.Age = time.Duration(1 + p.rand.IntN(300))
	}
	return l
}

func (p *player) create() (*Stream, *modelStream) {
	name := string(rune('A' + p.rand.IntN(5)))
	if p.model[name] == nil {
		limits, config := p.limits(), fmt.Sprint("config ", p.rand.IntN(10))
		p.store.Create(name, limits, []byte(config))
		p.model[name] = &modelStream{limits: limits, config: config, consumers: make(map[string]string)}
	}
	return p.store.Streams()[name], p.model[name]
}

func (p *player) payload() string {
	n := p.rand.IntN(80)
	if p.rand.IntN(20) == 0 {
		n = p.rand.IntN(3000)
	}
	return strings.Repeat(string(rune('a'+p.rand.IntN(26))), n)
}

// step makes one random change or compares reads.
func (p *player) step() {
	passed := int64(p.rand.IntN(5))
	p.now, p.monotonic = p.now+passed, p.monotonic+passed
	if p.rand.IntN(200) == 0 { // the clock is set
		p.now = max(0, p.now+int64(p.rand.IntN(2000)-1000))
	}
	st, want := p.stream()
	switch n := p.rand.IntN(100); {
	case n < 70:
		m := modelMessage{subject: subjects[p.rand.IntN(len(subjects))], payload: p.payload()}
		if p.rand.IntN(3) == 0 {
			m.header = "NATS/1.0\r\nA: b\r\n\r\n"
		}
		if have, want := st.Append(p.now, []byte(m.subject), []byte(m.header), []byte(m.payload)), want.append(p.now, m); have != want {
			p.errorf("the message has sequence %d, want %d", have, want)
		}
	case n < 80:
		seq := uint64(p.rand.Int64N(int64(want.last) + 3))
		if have, want := st.Delete(seq), want.remove(func(m modelMessage) bool { return m.seq == seq }) > 0; have != want {
			p.errorf("deleted %d: %v, want %v", seq, have, want)
		}
	case n < 83:
		seq := uint64(p.rand.Int64N(int64(want.last) + 3))
		if have, want := st.DropBefore(seq), want.remove(func(m modelMessage) bool { return m.seq < seq }); have != uint64(want) {
			p.errorf("dropped %d messages before %d, want %d", have, seq, want)
		}
	case n < 85:
		limits, config := p.limits(), fmt.Sprint("config ", p.rand.IntN(10))
		if config < "config 5" {
			for step := st.Trimmer(limits); !step(st.budget(10)); {
			}
		}
		st.Configure(limits, []byte(config))
		want.limits, want.config = limits, config
		want.enforce()
	case n < 88:
		st.Expire(p.now, p.monotonic, st.budget(Millisecond))
		first, future := st.State().First, false // if one message has a time in the future, others may be removed with it
		want.remove(func(m modelMessage) bool {
			expired := want.limits.Age > 0 && m.time+int64(want.limits.Age) <= p.now
			if future = future || m.time > p.now; m.seq < first && !expired && !future {
				p.errorf("message %d, stored at %d, expired at %d with a limit of %d", m.seq, m.time, p.now, want.limits.Age)
			}
			if m.seq == first && expired {
				p.errorf("message %d, stored at %d, is still there at %d with a limit of %d", m.seq, m.time, p.now, want.limits.Age)
			}
			return m.seq < first
		})
	case n < 92:
		name, config := string(rune('x'+p.rand.IntN(3))), fmt.Sprint(p.rand.IntN(10))
		st.PutConsumer(name, []byte(config))
		_, notes, _ := strings.Cut(want.consumers[name], ":")
		want.consumers[name] = config + ":" + notes
	case n < 96:
		if names := st.Consumers(); len(names) > 0 {
			name, note := names[p.rand.IntN(len(names))], fmt.Sprint("+", p.rand.IntN(100))
			st.AddChange(st.Consumer(name), []byte(note), false)
			want.consumers[name] += note
		}
	case n < 97:
		if names := st.Consumers(); len(names) > 0 {
			st.RemoveConsumer(names[0])
			delete(want.consumers, names[0])
		}
	case n < 98:
		p.store.Remove(st)
		delete(p.model, st.Name())
	case n < 99:
		p.create()
	default:
		p.compareReads(st, want)
	}
}

// compareReads compares the results of reads from one stream.
func (p *player) compareReads(st *Stream, want *modelStream) {
	seq := uint64(p.rand.Int64N(int64(want.last) + 3))
	pattern := []string{"orders.>", "a", "*", "orders.*"}[p.rand.IntN(4)]
	matches := func(s []byte) bool { return subject.Match(pattern, s) }
	var next modelMessage
	count := uint64(0)
	at := want.last + 1
	for _, m := range slices.Backward(want.messages) {
		if m.seq >= seq && matches([]byte(m.subject)) {
			next = m
			count++
		}
		if m.time >= p.now-50 {
			at = m.seq
		}
	}
	if have := st.Count(seq, Filter{pattern}); have != count {
		p.errorf("%d messages of %s from %d on, want %d", have, pattern, seq, count)
	}
	if m, _, _ := st.Next(seq, Filter{pattern}, Budget{}); plain(m) != next {
		p.errorf("next of %s from %d on is %+v, want %+v", pattern, seq, plain(m), next)
	}
	if have := st.SeqAt(p.now - 50); have != at {
		p.errorf("the sequence for the time is %d, want %d", have, at)
	}
	if m, found := st.Get(seq); found != slices.ContainsFunc(want.messages, func(w modelMessage) bool { return w == plain(m) }) {
		p.errorf("message %d is %+v, %v", seq, plain(m), found)
	}
}
