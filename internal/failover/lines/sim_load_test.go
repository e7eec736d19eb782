package lines_test

import (
	"fmt"
	"time"

	"vigil/internal/failover/merge"
)

type subscription struct {
	merge.Kind
	subject  subjects
	merged   *merge.Sub[*subscription, arrival] // nil if only the client library knows it
	from, to time.Duration                      // to is 0 until it ends
	isEqual  bool                               // all its messages have the same content

	messages []*message
	newest   [3]*message // of those delivered, by publisher
}

type message struct {
	sub    *subscription
	key    merge.Key
	origin *server
	at     time.Duration // when it reached that server
	sender *conn         // nil unless the host has published it

	onMain, onSecond arrival // the copies that the host has read, if any
	deliveries       int
	first            arrival // the first delivered copy
}

func (m *message) String() string {
	return fmt.Sprintf("the %s message from %s at %v", m.sub.Subject, m.origin.id.Address, m.at.Round(ms))
}

const busyGap = 100 * ms // between the messages of one publisher, on average

func (w *world) startLoad() {
	s, usual := &w.script, merge.OnDoubt
	if s.has(publishing) {
		w.repeat(20*ms, func() bool {
			if c := w.host.own; c.isOpen() && w.lost == nil {
				c.toServer(func() {})
			}
			return true
		})
	}
	if s.host == publisher {
		return
	}
	if s.hasAlways() {
		usual = merge.Always
	}
	gap := busyGap
	if s.has(fastFlow) {
		gap /= 8
	}
	busy := w.addSub(merge.Kind{Subject: "busy", Lines: usual}, gap)
	if s.has(quietSub) {
		w.addSub(merge.Kind{Subject: "quiet", Lines: usual}, 8*sec)
	}
	if s.has(plainSub) {
		w.addSub(merge.Kind{Subject: "plain"}, 2*busyGap)
	}
	if s.has(queueGroup) {
		w.addSub(merge.Kind{Subject: "group", Lines: merge.OnLeave, IsGroup: true}, 2*busyGap)
	}
	if s.has(equalMessages) {
		w.addSub(merge.Kind{Subject: "equal", Lines: usual}, 2*busyGap).isEqual = true
	}
	if s.has(shortSubs) {
		w.repeat(3*sec, func() bool {
			short := w.addSub(merge.Kind{Subject: "short", Lines: usual}, 2*busyGap)
			w.after(w.between(0, 4*sec), func() {
				short.to = w.elapsed
				w.host.unsubscribe(short)
			})
			return len(w.subs) < 64 && w.elapsed < w.settledAt
		})
	}
	if s.has(noEcho) && w.host.config.Adopts {
		w.repeat(2*busyGap, func() bool {
			w.publishOwn(busy)
			return true
		})
	}
}

// repeat calls f at random times, until it returns false or the load ends.
func (w *world) repeat(meanGap time.Duration, f func() bool) {
	var next func()
	next = func() {
		if !w.isLoadOver && f() {
			w.after(w.between(0, 2*meanGap), next)
		}
	}
	w.after(w.between(0, 2*meanGap), next)
}

// addSub adds a subscription, and its publishers.
func (w *world) addSub(kind merge.Kind, meanGap time.Duration) *subscription {
	sub := &subscription{Kind: kind, subject: 1 << len(w.subs), from: w.elapsed}
	w.subs = append(w.subs, sub)
	w.host.subscribe(sub)
	for _, s := range w.publishers {
		w.repeat(meanGap, func() bool {
			if !s.isDown() && !s.isPaused() {
				m := w.newMessage(sub, s)
				sub.messages = append(sub.messages, m)
				s.publish(m)
			}
			return sub.to == 0
		})
	}
	return sub
}

// newMessage does not use merge.KeyOf, whose result differs between processes.
func (w *world) newMessage(sub *subscription, origin *server) *message {
	m := &message{sub: sub, key: merge.Key(w.rand.Uint64()), origin: origin, at: w.elapsed}
	if sub.isEqual {
		m.key = 1
	}
	return m
}

func (w *world) publishOwn(sub *subscription) {
	if c := w.host.own; c.isOpen() && w.lost == nil && !w.host.isLeaving {
		m := w.newMessage(sub, c.server)
		m.sender = c
		sub.merged.Published(merge.Own, m.key, w.now())
		c.toServer(func() { c.server.publish(m) })
	}
}

func (w *world) messageSize() int {
	if w.script.has(largeMessages) {
		return merge.MaxHeld / 100
	}
	return 100
}
