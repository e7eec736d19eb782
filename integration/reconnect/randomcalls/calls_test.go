//go:build slow

package randomcalls

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"vigil/publisher"
	"vigil/subscriber"
)

// newPayload returns data that begins with its checksum.
func newPayload(r *rand.Rand) []byte {
	b := make([]byte, oneOf(r, 12, 22, 22, 300, 300, 5000, 70_000))
	binary.BigEndian.PutUint64(b[len(b)-8:], r.Uint64())
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return b
}

func (p *program) checkPayload(b []byte) {
	if len(b) < 12 || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		p.t.Errorf("a message has changed: %.40q", b)
	}
}

func (p *program) stepOnceIn(n int) {
	if r := p.newRand(); r.IntN(n) == 0 {
		p.step(r)
	}
}

// step makes one random call. Any call may fail: its timeout is short, and the server may be down.
func (p *program) step(r *rand.Rand) {
	if !p.isActive.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), oneOf[time.Duration](r, 0, 1, 20, 20, 100, 400)*time.Millisecond)
	defer cancel()
	pub := oneOf(r, p.pubs...)
	switch {
	case p.mayClose.Load() && r.IntN(100) == 0:
		p.call(oneOf[func()](r, func() { p.isCanceled.Store(true); p.cancel() },
			func() { p.stores.countError(p.sub.Close()) }, func() { p.stores.countError(p.sub.Drain(ctx)) },
			func() { p.stores.countError(pub.Close()) }, func() { p.stores.countError(pub.Drain(ctx)) }))
	case r.IntN(3) == 0:
		p.callSubscriber(ctx, r)
	default:
		p.callPublisher(ctx, r, pub)
	}
}

func (p *program) callSubscriber(ctx context.Context, r *rand.Rand) {
	subscribe := func() { p.subscribe(r) }
	p.call(oneOf(r, subscribe, subscribe, subscribe,
		func() { p.endOne(r, func(s *subscription) { s.Unsubscribe() }) },
		func() { p.endOne(r, func(s *subscription) { _ = s.Drain(ctx) }) },
		func() { p.stores.countError(p.sub.Flush(ctx)) },
		func() {
			p.checkStatus(p.sub.Status())
			_ = fmt.Sprint(p.sub.Stats(), p.sub.Report())
			for _, s := range p.subscriptions() {
				if stats := s.Stats(); stats.Pending < 0 || stats.PendingBytes < 0 || stats.Delivered < 0 {
					p.t.Errorf("%s: %+v", s.description, stats)
				}
				if n, isKnown := s.Backlog(); n < 0 || isKnown && s.subject != "kept.*" {
					p.t.Errorf("%s: Backlog returns %d, %t", s.description, n, isKnown)
				}
			}
		},
		func() {
			for range p.sub.Events(ctx) {
			}
		}))
}

func (p *program) callPublisher(ctx context.Context, r *rand.Rand, pub *publisher.Publisher) {
	m := &publisher.Msg{Subject: oneOf(r, "live.a", "live.b", "kept.a", "kept.b", "unused"), Data: newPayload(r), Header: publisher.Header{"K": {"v"}}}
	publish := func() { _ = pub.Publish(ctx, m.Subject, m.Data) }
	storeAsync := func() { p.storeAsync(ctx, r, pub, m) }
	p.call(oneOf(r, publish, publish, storeAsync, storeAsync, storeAsync,
		func() { _ = pub.PublishMsg(ctx, m) },
		func() { _ = pub.PublishSync(ctx, m.Subject, m.Data) },
		func() { p.stores.countError(pub.Flush(ctx)) },
		func() { _, _ = pub.Store(ctx, "kept.a", m.Data) },
		func() { _, _ = pub.StoreMsg(ctx, m) },
		func() { _, _ = pub.EnsureStream(ctx, stream) },
		func() {
			if reply, err := pub.Request(ctx, "live.a", m.Data); err == nil && !bytes.Equal(reply.Data, m.Data) {
				p.t.Error("the reply is for another request")
			}
		},
		func() {
			data := newPayload(r) // an attempt can outlast Repeat
			_, _ = publisher.Repeat(ctx, pub, 5*time.Millisecond, func(ctx context.Context) (*publisher.Msg, error) { return pub.Request(ctx, "live.b", data) })
		},
		func() {
			for range pub.Replies(ctx, m) {
			}
		},
		func() {
			p.checkStatus(pub.Status())
			_ = fmt.Sprint(pub.Stats(), pub.Report())
			for range pub.Events(ctx) {
			}
		}))
	clear(m.Data) // the caller may reuse its message
	clear(m.Header["K"])
	clear(m.Header)
}

func (p *program) checkStatus(s subscriber.Status) {
	if s.Queued.Messages < 0 || s.Unconfirmed.Messages < 0 || s.Queued.Bytes < 0 || s.Unconfirmed.Bytes < 0 {
		p.t.Errorf("%+v", s)
	}
}
