//go:build slow

package randomcalls

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"vigil/subscriber"
)

// The program keeps about this many subscriptions.
const minOpen, maxOpen = 7, 14

// subscription is a subscription with random options.
type subscription struct {
	*subscriber.Subscription // valid once isStarted is set
	program                  *program
	subject, form            string
	options                  []subscriber.Option
	description              []string // the names of options, and form

	isStarted, mayEnd, hasLast atomic.Bool
	lastSequence               atomic.Uint64
}

func (s *subscription) add(name string, options ...subscriber.Option) {
	s.description = append(s.description, name)
	s.options = append(s.options, options...)
}

func (s *subscription) has(name string) bool { return slices.Contains(s.description, name) }

func (p *program) planSubscription(r *rand.Rand) *subscription {
	s := &subscription{program: p, subject: "live.*", form: oneOf(r, "handler", "loop", "batches", "channel")}
	name := fmt.Sprint("n", r.Uint32())
	if r.IntN(4) == 0 {
		name = "shared"
		s.mayEnd.Store(true) // the others can get all messages
	}
	kind := oneOf(r, "plain", "Queue", "Redundant", "overflow")
	if p.hasStream && r.IntN(2) == 0 {
		s.subject, kind = "kept.*", oneOf(r, "Replay", "Durable", "Workers")
	}
	switch kind {
	case "Replay":
		start := oneOf(r, subscriber.FromBeginning(), subscriber.FromSequence(1), subscriber.FromTime(time.Time{}))
		s.add(kind, oneOf(r, subscriber.Replay(), subscriber.Replay(start, subscriber.FromStream(stream.Name))))
	case "Durable":
		s.add(kind, subscriber.Replay(subscriber.Durable("d"+name)))
		s.form = oneOf(r, "handler", "loop", "batches")
	case "Workers":
		s.add(kind, subscriber.Replay(subscriber.Workers("w"+name)), subscriber.JobTimeout(oneOf(r, 0, 30*time.Millisecond)))
		s.form = "handler"
	case "Queue":
		s.add(kind, subscriber.Queue(name))
	case "Redundant":
		s.add(kind, subscriber.Redundant())
	case "overflow":
		s.add(kind, oneOf(r, subscriber.DropNewest(), subscriber.DropOldest(), subscriber.Block(20*time.Millisecond)))
	}
	if r.IntN(4) == 0 {
		s.add("MaxPending", subscriber.MaxPending(1+r.IntN(5), 0))
	}
	if r.IntN(6) == 0 {
		s.add("MaxMessages", subscriber.MaxMessages(1+r.Int64N(10)))
		s.mayEnd.Store(true)
	}
	if r.IntN(4) == 0 {
		s.add("Reuse", subscriber.Reuse())
	}
	if s.form != "batches" && r.IntN(6) == 0 { // Batches refuses the option
		s.add("DropRepeats", subscriber.DropRepeats(8, time.Second))
	}
	if s.form == "handler" && kind != "Durable" && r.IntN(2) == 0 {
		s.add("Concurrency", subscriber.Concurrency(3))
	}
	s.add(s.form)
	return s
}

func (p *program) subscribe(r *rand.Rand) {
	p.mu.Lock()
	hasEnough := len(p.open) > maxOpen
	p.mu.Unlock()
	if hasEnough {
		return
	}
	s := p.planSubscription(r)
	var err error
	if s.form == "handler" {
		s.Subscription, err = p.sub.SubscribeFunc(s.subject, s.handle, s.options...)
	} else {
		s.Subscription, err = p.sub.Subscribe(s.subject, s.options...)
	}
	if err != nil { // some options exclude each other
		return
	}
	s.isStarted.Store(true)
	switch s.form {
	case "loop":
		p.spawn(s.readInLoops)
	case "batches":
		p.spawn(s.readBatches)
	case "channel":
		p.spawn(s.readChannel)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open, p.all = append(p.open, s), append(p.all, s)
}

// endOne calls end for a random subscription, if there are enough.
func (p *program) endOne(r *rand.Rand, end func(*subscription)) {
	p.mu.Lock()
	if len(p.open) <= minOpen {
		p.mu.Unlock()
		return
	}
	i := r.IntN(len(p.open))
	s := p.open[i]
	if r.IntN(4) > 0 { // otherwise it is ended twice
		p.open = slices.Delete(p.open, i, i+1)
	}
	p.mu.Unlock()
	s.mayEnd.Store(true)
	end(s)
}

// readInLoops sometimes leaves its loop, and begins another one.
func (s *subscription) readInLoops() {
	for m, err := range s.Messages(context.Background()) {
		if err != nil {
			continue
		}
		s.handle(m)
		if s.program.isActive.Load() && s.program.newRand().IntN(10) == 0 {
			defer s.readInLoops()
			return
		}
	}
}

// readBatches sometimes leaves its loop, and begins another one with a new limit.
func (s *subscription) readBatches() {
	p, r := s.program, s.program.newRand()
	limit := oneOf(r, 1, 2, 10, 1000)
	for batch, err := range s.Batches(context.Background(), limit) {
		if err != nil {
			continue
		}
		if len(batch) == 0 || len(batch) > limit {
			p.t.Errorf("%s: a batch has %d messages, with a limit of %d", s.description, len(batch), limit)
		}
		for i, m := range batch {
			if s.has("Durable") && i > 0 && m.Sequence <= batch[i-1].Sequence {
				p.t.Errorf("%s: a batch has sequence %d after %d", s.description, m.Sequence, batch[i-1].Sequence)
			}
			s.handle(m)
		}
		if p.isActive.Load() && r.IntN(10) == 0 {
			defer s.readBatches()
			return
		}
	}
}

func (s *subscription) readChannel() {
	for m := range s.Channel() {
		s.handle(m)
	}
}

func (s *subscription) handle(m *subscriber.Msg) {
	p := s.program
	p.messages.Add(1)
	if strings.HasSuffix(m.Subject, ".last") {
		s.hasLast.Store(true)
		return
	}
	previous := s.lastSequence.Swap(m.Sequence)
	if s.has("Replay") && !s.has("Concurrency") && m.Sequence <= previous {
		p.t.Errorf("%s: sequence %d after %d", s.description, m.Sequence, previous)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	p.call(func() { _ = m.RespondMsg(ctx, m.Clone().Header, m.Data) })
	switch n := p.newRand().IntN(100); {
	case !p.isActive.Load():
	case n < 8:
		_ = m.Retry(time.Duration(n) * time.Millisecond)
	case n == 8 && s.isStarted.Load():
		s.mayEnd.Store(true)
		p.call(func() { s.Unsubscribe() })
	}
	p.stepOnceIn(12)
	p.checkPayload(m.Data)
	if !s.has("Reuse") {
		clear(m.Data) // a handler may change its message
	}
}
