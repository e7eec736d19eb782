package jetstream

import (
	"cmp"
	"fmt"
	"math"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/internal/wire"
)

// draft is a stream that is being restored. It implements [archive.Target].
//
// The store has the draft, but the engine does not serve it. Its stored configuration has the field
// "restoring", so a restart removes it. The last commit clears that field.
type draft struct {
	// stream has no subscriptions for its subjects, and no timers. Its consumers deliver nothing.
	stream    *stream
	store     *store.Store
	memory    draftMemory
	budget    store.Budget // of the current step
	consumers []*draftConsumer
	// loaded is the number of consumers that have their state. subscribed is the number of those that have their
	// subscriptions, too.
	loaded, subscribed int
	count              *firstCount
	// trim removes some of the messages that exceed the stream's limits, and reports whether it is
	// done. The limits apply only at the end, because an archive can delete its own messages.
	trim func(store.Budget) bool
}

// isBeingRestored reports whether the account has a draft with that name.
func (e *engine) isBeingRestored(name string) bool {
	for _, from := range []*store.Store{e.disk, e.memory} {
		if from != nil && from.Streams()[e.account.storedName(name)] != nil {
			return e.streams[name] == nil
		}
	}
	return false
}

func (e *engine) newDraft(config api.StreamConfig) (*draft, error) {
	target := e.storeFor(&config)
	switch {
	case e.suspended != nil:
		return nil, api.ErrUnavailable
	case e.streams[config.Name] != nil || e.isBeingRestored(config.Name): // since the request
		return nil, errRestoreExists
	}
	created := e.clock.Date()
	saved := storedStream{storedConfig: storedConfig[api.StreamConfig]{config, created}, Restoring: true}
	s := e.newStream(config, created, target.Create(e.account.storedName(config.Name), store.Limits{}, saved.encode()))
	return &draft{stream: s, store: target, memory: draftMemory{engine: e}}, nil
}

// isLost reports whether the draft's store has failed.
func (d *draft) isLost() bool { return d.stream.engine.storeFor(&d.stream.config) != d.store }

// errNoSpace returns the error for messages that exceed a limit of the account or the broker.
func (d *draft) errNoSpace() *api.Error {
	if d.stream.config.Storage == api.StorageMemory {
		return api.ErrMemory
	}
	return api.ErrStorage
}

// Reserve refuses an archive that cannot fit, before it fills the disk or the memory.
func (d *draft) Reserve(bytes uint64, consumers int) error {
	config := d.stream.config
	config.MaxBytes = max(config.MaxBytes, int64(min(bytes, math.MaxInt64)))
	if err := d.stream.engine.checkReservation(&config); err != nil {
		return err
	}
	if consumers == 0 {
		return nil
	}
	return d.memory.check(int64(min(consumers, math.MaxInt32)) * consumer.MinMemory)
}

func (d *draft) UseMemory(bytes int64) error { return d.memory.take(bytes) }

func (d *draft) AddWork(work int) (endStep bool) {
	d.stream.meter.Add(work)
	return d.budget.Spent()
}

func (d *draft) Message(m *archive.Message) error {
	s, e := d.stream, d.stream.engine
	if api.Exceeds(int64(len(m.Header)+len(m.Payload)), s.config.MaxMsgSize) {
		return fmt.Errorf("message sequence %d exceeds maximum message size", m.Seq)
	}
	id, received := "", min(m.Time-e.clock.Offset, e.clock.Now)
	if e.clock.Now-received < int64(s.config.Duplicates) {
		value, _ := wire.FindHeader(m.Header, headerMsgID)
		id = string(value)
	}
	msg := newMessage{subject: m.Subject, header: withoutStatus(m.Header), payload: m.Payload}
	if e.checkUsage(s, &msg, id) != nil {
		return d.errNoSpace()
	}
	s.stored.Skip(m.Seq - 1)
	s.stored.Append(m.Time, msg.subject, msg.header, msg.payload)
	s.restored(&store.Message{Seq: m.Seq, Time: m.Time, Header: msg.header})
	if s.lastMsgID = id; id != "" {
		s.duplicates.Add(id, m.Seq, received, m.Time, s.config.Storage == api.StorageMemory)
	}
	e.measure(s)
	return nil
}

func (d *draft) Delete(from, end uint64) (next uint64) {
	_, next = d.stream.stored.DeleteMatching(nil, from, end, d.budget)
	return next
}

func (d *draft) Consumer(a *archive.Consumer) error {
	s := d.stream
	config, err := d.checkArchived(a)
	if err != nil {
		return err
	}
	created := clock.UnixTime(cmp.Or(clock.Nanoseconds(a.Extra.Created), s.clock.Wall()))
	c := s.newConsumer(config, created)
	s.consumers.add(c)
	d.consumers = append(d.consumers, &draftConsumer{streamConsumer: c, archived: a})
	return nil
}

// endMessages must be called at the end of the archive, before finish.
func (d *draft) endMessages(summary archive.Summary) {
	s := d.stream
	s.created = cmp.Or(clock.UnixTime(clock.Nanoseconds(summary.Created)), s.created) // the conversion gives a time that can be encoded
	if last := max(summary.LastSeq, max(s.config.FirstSeq, 1)-1); last >= s.stored.NextSeq() {
		s.stored.Skip(last)
		s.lastMsgID = ""
	}
	d.trim = s.stored.Trimmer(s.config.StoreLimits())
}

// finish does a step of the work after the archive has ended. It returns true if publish may follow.
func (d *draft) finish() bool {
	for !d.finishPart() {
		if d.AddWork(consumerWork) {
			return false
		}
	}
	return true
}

// finishPart does the next part of finish, such as the work for one consumer. It returns true if none was left.
func (d *draft) finishPart() bool {
	s, e := d.stream, d.stream.engine
	switch {
	case d.trim != nil:
		if d.trim(d.budget) {
			d.trim = nil
		}
	case d.loaded < len(d.consumers):
		if d.consumers[d.loaded].load(d.budget) {
			d.loaded++
		}
	case d.count == nil:
		d.count = s.newFirstCount()
	case !d.count.step():
	case e.scheduler.HasQueue(s.config.Name): // the consumers of a deleted stream may still have the same subscriptions
	case d.subscribed < len(d.consumers):
		if d.subscribed == 0 { // subscribe adds each consumer again. Removing them one by one would take long.
			s.consumers = newConsumerIndex(e.meter)
		}
		d.consumers[d.subscribed].subscribe()
		d.subscribed++
	default:
		return true
	}
	return false
}

// publish makes the engine serve the stream. The draft must not be used after that.
func (d *draft) publish() *stream {
	s, e := d.stream, d.stream.engine
	d.memory.release()
	s.saveConfig(s.config.StoreLimits())
	e.serveStream(s)
	if m, ok := s.stored.Get(s.stored.State().Last); ok { // its ID may be older than the duplicate window
		id, _ := wire.FindHeader(m.Header, headerMsgID)
		s.lastMsgID = string(id)
	}
	for _, c := range d.consumers {
		c.MarkActive()
		c.wake()
	}
	if len(d.consumers) > 0 { // a backup without consumers must keep its messages for new ones
		s.deleteUnneeded(s.wholeStream())
	}
	return s
}

// remove removes the draft with its messages.
func (d *draft) remove() {
	for _, c := range d.consumers[:d.subscribed] {
		d.stream.engine.unsubscribeAcks(c.streamConsumer)
	}
	d.memory.release()
	d.stream.releaseSpace()
	if !d.isLost() { // otherwise the engine removes it when the store is open again
		d.store.Remove(d.stream.stored)
	}
}
