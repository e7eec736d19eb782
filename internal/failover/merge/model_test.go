package merge

import (
	"container/heap"
	"math/rand/v2"
	"time"

	"vigil/internal/failover/liveness"
)

// This file has a model of publishers, servers and a client that drives a Merge. It runs on a simulated clock.

const (
	ms    = time.Millisecond
	never = 1000 * time.Hour

	// maxRouteLag is below Overlap/2. Later messages from before the start can arrive when the lines are in step.
	maxRouteLag = 100 * ms
	maxLinkLag  = 50 * ms
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// clock calls functions in the order of their times. For equal times, it keeps the order in which they were scheduled.
type clock struct {
	now       time.Duration
	events    events
	scheduled int
}

type event struct {
	at     time.Duration
	number int
	call   func()
}

type events []*event

func (e events) Len() int      { return len(e) }
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].number < e[j].number
}
func (e *events) Push(x any) { *e = append(*e, x.(*event)) }
func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func (c *clock) time() time.Time { return epoch.Add(c.now) }

func (c *clock) after(d time.Duration, call func()) {
	c.scheduled++
	heap.Push(&c.events, &event{c.now + d, c.scheduled, call})
}

func (c *clock) run(d time.Duration) {
	end := c.now + d
	for len(c.events) > 0 && c.events[0].at <= end {
		e := heap.Pop(&c.events).(*event)
		c.now = e.at
		e.call()
	}
	c.now = end
}

// pipe is a FIFO with a random lag between maxLag/2 and maxLag.
type pipe struct {
	maxLag time.Duration
	freeAt time.Duration // nothing arrives earlier
}

func (p *pipe) stallUntil(t time.Duration) { p.freeAt = max(p.freeAt, t) }

type message struct {
	publisher  int
	key        Key
	at         time.Duration // when it was published
	isOwn      bool          // the client has published it, with NoEcho
	isPromised bool          // the publisher's server knew the subscription on the first main line
	hasArrived bool          // on any line
}

// server is a server with the client's connection to it.
type server struct {
	routes       []pipe          // one from each publisher, and a last one for the client's own messages
	interestAt   []time.Duration // for each route, from when it gets messages
	up, down     pipe
	isSubscribed bool
	isDead       bool // it has lost power, or the client has closed the connection

	answers liveness.Answers
	pings   []time.Time // unanswered
	heard   time.Time
}

type world struct {
	clock
	rand *rand.Rand

	publishers int
	keys       int           // the number of different payloads; 0 if all are distinct
	gap        time.Duration // the average time between two messages of a publisher
	noEcho     bool
	flow       int // changes when the flow ends
	published  []*message

	servers      []*server
	main, second *server
	pingInterval time.Duration
	doubtUntil   time.Duration // the end of a false doubt
	memory       Memory
	merge        *Merge[*message]

	delivered, fromMain []*message
	standing            Standing
	hasOpened           bool
	secondWasBehind     bool
	mainBehindSince     time.Duration // 0 if it is not behind
	longestMainBehind   time.Duration
}

func newWorld(seed uint64) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, 0))}
	w.publishers, w.keys = 1+w.rand.IntN(3), oneOf(w, 0, 0, 1, 2, 5)
	w.gap, w.noEcho = oneOf(w, 20*ms, 100*ms, 100*ms, 700*ms), w.oneIn(4)
	w.pingInterval = w.between(100*ms, 900*ms)
	w.merge = New[*message](&w.memory)
	w.main = w.addServer()
	w.tick()
	return w
}

func oneOf[T any](w *world, values ...T) T { return values[w.rand.IntN(len(values))] }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func (w *world) between(a, b time.Duration) time.Duration {
	return a + time.Duration(w.rand.Int64N(int64(b-a)+1))
}

func (w *world) send(p *pipe, arrive func()) {
	p.stallUntil(w.now + w.between(p.maxLag/2, p.maxLag))
	if p.freeAt < never {
		w.after(p.freeAt-w.now, arrive)
	}
}

// addServer adds a server. It may have another subscriber, so that its routes have messages before the client's SUB.
func (w *world) addServer() *server {
	link := pipe{maxLag: oneOf(w, ms, 10*ms, maxLinkLag)}
	s := &server{up: link, down: link}
	interestAt := oneOf(w, 0, never)
	for range w.publishers + 1 {
		s.routes = append(s.routes, pipe{maxLag: oneOf(w, ms, 20*ms, maxRouteLag)})
		s.interestAt = append(s.interestAt, interestAt)
	}
	w.servers = append(w.servers, s)
	return s
}

// beginFlow starts the publishers.
func (w *world) beginFlow() {
	flow := w.flow
	for p := range w.publishers + 1 {
		var next func()
		next = func() {
			if w.flow == flow {
				w.publish(p)
				w.after(w.between(0, 2*w.gap), next)
			}
		}
		if p < w.publishers || w.noEcho {
			w.after(w.between(0, w.gap), next)
		}
	}
}

func (w *world) endFlow() { w.flow++ }

func (w *world) publish(p int) {
	m := &message{publisher: p, key: Key(1 + len(w.published)), at: w.now, isOwn: p == w.publishers}
	m.isPromised = w.servers[0].isSubscribed && w.servers[0].interestAt[p] <= w.now
	if w.keys > 0 {
		m.key = Key(1 + w.rand.IntN(w.keys))
	}
	w.published = append(w.published, m)
	var origin *server
	if m.isOwn {
		m.key = ^m.key // an equal message of another publisher could take the place of the echo
		origin = w.main
		if w.merge.phase == open { // replies go to the line that delivers
			origin = w.second
		}
		w.merge.Published(m.key, origin == w.main, w.time())
		if origin.isDead {
			return
		}
	}
	for _, s := range w.servers {
		if s == origin || s.isDead || s.interestAt[p] > w.now {
			continue
		}
		w.send(&s.routes[p], func() {
			if s.isSubscribed {
				w.toClient(s, func() { w.receive(s, m) })
			}
		})
	}
}

func (w *world) toClient(s *server, arrive func()) {
	w.send(&s.down, func() {
		if !s.isDead {
			s.heard = w.time()
			arrive()
		}
	})
}

func (w *world) receive(s *server, m *message) {
	m.hasArrived = true
	var deliver bool
	if s == w.main {
		w.fromMain = append(w.fromMain, m)
		deliver = w.merge.FromMain(m.key, w.time())
	} else {
		var hold **message
		deliver, hold = w.merge.FromSecond(m.key, 10, w.time())
		if hold != nil {
			*hold = m
		}
	}
	if deliver {
		w.deliver(&m)
	}
}

func (w *world) deliver(m **message) { w.delivered = append(w.delivered, *m) }

// ping sends a PING. Its PONG waits in the same queue as the messages.
func (w *world) ping(s *server, onPong func()) {
	s.pings = append(s.pings, w.time())
	w.send(&s.up, func() {
		w.toClient(s, func() {
			s.answers.Add(s.pings[0], w.time())
			s.pings = s.pings[1:]
			onPong()
		})
	})
}

func (w *world) subscribe(s *server) {
	w.send(&s.up, func() {
		s.isSubscribed = true
		for p := range s.interestAt {
			s.interestAt[p] = min(s.interestAt[p], w.now+w.between(0, oneOf(w, ms, Overlap)))
		}
	})
}

// beginSecond makes s the second line.
func (w *world) beginSecond(s *server) {
	w.second = s
	w.subscribe(s)
	w.ping(s, func() { w.merge.Subscribed(w.time()) })
}

func (w *world) dropSecond() {
	w.second.isDead, w.second = true, nil
	w.merge.DropSecond()
}

func (w *world) promote() {
	w.main.isDead = true
	w.merge.Promote(w.deliver, w.time())
	w.main, w.second, w.doubtUntil = w.second, nil, 0
}

// pause stops a server. Afterwards it answers PINGs before it has read all that waits in its routes.
func (w *world) pause(s *server, d time.Duration) {
	s.up.stallUntil(w.now + d)
	s.down.stallUntil(w.now + d)
	for p := range s.routes {
		s.routes[p].stallUntil(w.now + d + w.between(0, maxRouteLag))
	}
}

// stallRoutes stalls all routes to a server, or those of the first publishers.
func (w *world) stallRoutes(s *server, publishers int, d time.Duration) {
	for p := range publishers {
		s.routes[p].stallUntil(w.now + d)
	}
}

// tick does the work of the client's supervisor, at random intervals.
func (w *world) tick() {
	w.after(w.between(10*ms, Overlap), w.tick)
	now := w.time()
	for _, s := range []*server{w.main, w.second} {
		interval := w.pingInterval
		if s == w.main && w.needsPong() || s == w.second && w.standing.NeedsSecondPong {
			interval = Overlap / 4
		}
		if s != nil && len(s.pings) == 0 && now.Sub(s.answers.Sent) >= interval {
			w.ping(s, func() {})
		}
	}
	var second liveness.Answers
	if w.second != nil {
		second = w.second.answers
	}
	w.standing = w.merge.Compare(w.main.answers, second)

	inDoubt := w.now < w.doubtUntil
	if len(w.main.pings) > 0 {
		d := liveness.Doubt{Heard: w.main.heard, Asked: w.main.pings[0], MinRTT: w.main.answers.MinRTT}
		inDoubt = inDoubt || now.After(d.At(liveness.DoubtWithSecond))
	}
	w.merge.SetDoubt(inDoubt, w.deliver)

	w.hasOpened = w.hasOpened || w.merge.phase == open
	w.secondWasBehind = w.secondWasBehind || w.standing.SecondBehind
	switch {
	case !w.standing.MainBehind:
		w.mainBehindSince = 0
	case w.mainBehindSince == 0:
		w.mainBehindSince = w.now
	default:
		w.longestMainBehind = max(w.longestMainBehind, w.now-w.mainBehindSince)
	}
}

// needsPong reports whether only a PONG of the main line can decide the comparison.
func (w *world) needsPong() bool {
	since := w.standing.OldestHeld
	if !w.standing.InStep {
		since = w.standing.SubscribedAt
	}
	return !since.IsZero() && w.time().Sub(since) >= Overlap
}

// await runs until a condition is true, and reports whether that took at most limit.
func (w *world) await(limit time.Duration, condition func() bool) bool {
	for end := w.now + limit; !condition() && w.now < end; {
		w.run(10 * ms)
	}
	return condition()
}
