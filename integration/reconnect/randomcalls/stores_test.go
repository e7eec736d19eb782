//go:build slow

package randomcalls

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// storeLedger has the messages that StoreAsync has accepted, and counts those that calls have reported as not stored.
type storeLedger struct {
	reported atomic.Int64 // by Flush, Drain and Close; an UnsentError also counts messages of other calls

	mu       sync.Mutex
	accepted []*acceptedMsg
}

type acceptedMsg struct {
	*publisher.PendingStore
	id         uint64
	isReported atomic.Bool // Wait has returned its failure
}

// idOf returns the random end of a payload from newPayload.
func idOf(data []byte) uint64 { return binary.BigEndian.Uint64(data[len(data)-8:]) }

// countError takes the result of Flush, Drain or Close.
func (l *storeLedger) countError(err error) {
	if e, ok := errors.AsType[*publisher.StoreError](err); ok {
		l.reported.Add(e.Messages)
	}
	if e, ok := errors.AsType[*publisher.UnsentError](err); ok {
		l.reported.Add(e.Queued.Plus(e.Unconfirmed).Messages)
	}
}

// storeAsync calls StoreAsync or StoreMsgAsync, and sometimes Wait.
func (p *program) storeAsync(ctx context.Context, r *rand.Rand, pub *publisher.Publisher, m *publisher.Msg) {
	if !p.hasStream && pub != p.pubs[0] { // a message that waits without end lets each Flush time out
		return
	}
	a := &acceptedMsg{id: idOf(m.Data)}
	var err error
	if r.IntN(2) == 0 {
		a.PendingStore, err = pub.StoreAsync(ctx, "kept.a", m.Data)
	} else {
		a.PendingStore, err = pub.StoreMsgAsync(ctx, m)
	}
	if err != nil {
		return
	}
	p.stores.mu.Lock()
	p.stores.accepted = append(p.stores.accepted, a)
	p.stores.mu.Unlock()
	if r.IntN(2) == 0 {
		_, err := a.Wait(ctx)
		a.isReported.Store(err != nil && err != ctx.Err())
	}
}

// checkStores checks that each accepted message is stored once, or was reported. The clients must be closed.
func (p *program) checkStores() {
	ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Patience)
	defer cancel()
	sequences := p.readStream(ctx)
	p.stores.mu.Lock()
	defer p.stores.mu.Unlock()
	var stored, unreported int64
	for _, a := range p.stores.accepted {
		ack, err := a.Wait(ctx)
		testenv.Must(p.t, ctx.Err())
		switch found := sequences[a.id]; {
		case len(found) > 1, err == nil && !slices.Contains(found, ack.Sequence):
			p.t.Errorf("Wait returns %+v, %v; the stream has the message at %v", ack, err, found)
		case err == nil:
			stored++
		case !a.isReported.Load():
			unreported++
		}
	}
	reported := p.stores.reported.Load()
	if reported < unreported && !p.isCanceled.Load() { // after the end of Config.Context, only an event has the number
		p.t.Errorf("%d messages have failed without a Wait, but Flush, Drain and Close have reported %d", unreported, reported)
	}
	p.t.Logf("StoreAsync: %d accepted, %d stored, %d failed without a Wait", len(p.stores.accepted), stored, unreported)
}

// readStream returns the sequences of the stream's messages, by their idOf.
func (p *program) readStream(ctx context.Context) map[uint64][]uint64 {
	if !p.hasStream {
		return nil
	}
	pub := p.newPlainPublisher()
	defer pub.Close()
	end, err := pub.Store(ctx, "kept.end", nil)
	testenv.Must(p.t, err)
	sub, err := subscriber.Connect(ctx, p.url, subscriber.Config{KeepTrying: true, Heartbeat: heartbeat.Relaxed()})
	testenv.Must(p.t, err)
	defer sub.Close()
	all, err := sub.Subscribe("kept.*", subscriber.Replay(subscriber.FromBeginning()))
	testenv.Must(p.t, err)
	sequences := make(map[uint64][]uint64)
	for m, err := range all.Messages(ctx) {
		testenv.Must(p.t, err)
		if m.Sequence == end.Sequence {
			break
		}
		if len(m.Data) > 0 {
			sequences[idOf(m.Data)] = append(sequences[idOf(m.Data)], m.Sequence)
		}
	}
	return sequences
}
