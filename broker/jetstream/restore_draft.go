package jetstream

import (
	"cmp"
	"fmt"
	"math"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
	"vigil/internal/wire"
)

// draft is a stream that is being restored. It implements [archive.Target].
//
// The store has the draft, but the engine does not serve it. Its stored configuration has the field
// "restoring", so a restart removes it. The last commit clears that field.
type draft struct {
	// stream has no subscriptions and no timers. Its consumers deliver nothing.
	stream    *stream
	store     *store.Store
	consumers []*draftConsumer
	loaded    int // number of consumers that have their state
	// trim removes some of the messages that exceed the stream's limits, and reports whether it is
	// done. The limits apply only at the end, because an archive can delete its own messages.
	trim func() bool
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

func (e *engine) newDraft(config streamConfig) (*draft, error) {
	target := e.storeFor(&config)
	switch {
	case e.suspended != nil:
		return nil, errUnavailable
	case e.streams[config.Name] != nil || e.isBeingRestored(config.Name): // since the request
		return nil, errRestoreExists
	}
	s := &stream{engine: e, config: config, created: unixTime(e.wallTime(e.now)), consumers: newConsumerIndex(e.meter)}
	saved := storedStream{storedConfig: storedConfig[streamConfig]{config, s.created}, Restoring: true}
	s.stored = target.Create(e.account.storedName(config.Name), store.Limits{}, saved.encode())
	s.duplicates = newDuplicates(s.stored, config.Storage == storageMemory, e.now, e.clockOffset)
	s.loadDueTimes()
	s.stored.OnRemoved(s.messageRemoved) // a deleted message must lose its TTL and schedule
	return &draft{stream: s, store: target}, nil
}

// isLost reports whether the draft's store has failed.
func (d *draft) isLost() bool { return d.stream.engine.storeFor(&d.stream.config) != d.store }

// errNoSpace returns the error for messages that exceed a limit of the account or the broker.
func (d *draft) errNoSpace() *apiError {
	if d.stream.config.Storage == storageMemory {
		return errMemory
	}
	return errStorage
}

// Reserve refuses an archive that cannot fit, before it fills the disk.
func (d *draft) Reserve(bytes uint64) error {
	config := d.stream.config
	config.MaxBytes = max(config.MaxBytes, int64(min(bytes, math.MaxInt64)))
	if err := d.stream.engine.checkReservation(&config); err != nil {
		return err
	}
	return nil
}

func (d *draft) Message(m *archive.Message) error {
	s, e := d.stream, d.stream.engine
	if exceeds(int64(len(m.Header)+len(m.Payload)), s.config.MaxMsgSize) {
		return fmt.Errorf("message sequence %d exceeds maximum message size", m.Seq)
	}
	id, received := "", min(m.Time-e.clockOffset, e.now)
	if e.now-received < int64(s.config.Duplicates) {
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
	if id != "" {
		s.duplicates.add(id, m.Seq, received, m.Time, s.config.Storage == storageMemory)
	}
	return nil
}

func (d *draft) Delete(from, end uint64) (next uint64) {
	_, next = d.stream.stored.DeleteMatching(nil, from, end, 16)
	return next
}

func (d *draft) Consumer(a *archive.Consumer) error {
	s := d.stream
	config, err := s.checkArchived(a)
	if err != nil {
		return err
	}
	created := unixTime(cmp.Or(nanoseconds(a.Extra.Created), s.engine.wallTime(s.engine.now)))
	c := &streamConsumer{consumer: *newConsumer(s.config.Name, config, s.engine.now), stream: s, created: created}
	s.consumers.add(c)
	d.consumers = append(d.consumers, &draftConsumer{streamConsumer: c, archived: a})
	return nil
}

// endMessages must be called at the end of the archive, before finish.
func (d *draft) endMessages(summary archive.Summary) {
	s := d.stream
	s.created = cmp.Or(unixTime(nanoseconds(summary.Created)), s.created) // the conversion gives a time that can be encoded
	s.stored.Skip(max(summary.LastSeq, max(s.config.FirstSeq, 1)-1))
	d.trim = s.stored.Trimmer(s.config.storeLimits(), searchStep/2)
}

// finish does a step of the work after the archive has ended. It returns true if publish may follow.
func (d *draft) finish() bool {
	if d.trim != nil && !d.trim() {
		return false
	}
	d.trim = nil
	if d.loaded < len(d.consumers) && d.consumers[d.loaded].load() {
		d.loaded++
	}
	return d.loaded == len(d.consumers)
}

// publish makes the engine serve the stream. The draft must not be used after that.
func (d *draft) publish() *stream {
	e, ids := d.stream.engine, d.stream.duplicates
	d.stream.releaseSpace()
	d.stream.saveConfig()
	s := e.addStream(d.stream.config, d.stream.created, d.stream.stored)
	if s.config.Storage == storageMemory { // otherwise addStream has loaded them from the store
		s.duplicates = ids
	}
	if m, ok := s.stored.Get(s.stored.State().Last); ok {
		id, _ := wire.FindHeader(m.Header, headerMsgID)
		s.lastMsgID = string(id)
	}
	for _, c := range d.consumers {
		// The archive does not show whether the filters were changed.
		if c.refiltered = len(c.filter) > 0 && c.holdsMessages(); c.refiltered {
			c.saveConfig()
		}
		s.serveConsumer(c.streamConsumer)
	}
	s.countRestored()
	if len(d.consumers) > 0 { // a backup without consumers must keep its messages for new ones
		s.deleteUnneeded(s.wholeStream())
	}
	e.updateUsage(s)
	return s
}

// remove removes the draft with its messages.
func (d *draft) remove() {
	d.stream.releaseSpace()
	if !d.isLost() { // otherwise the engine removes it when the store is open again
		d.store.Remove(d.stream.stored)
	}
}
