package jetstream

//vigil:pure

import (
	"math"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
)

// The totals of an account and of all accounts must never be too low. So code that makes a stream grow measures it at
// once. Code that frees space only calls usageChanged: the stream is measured before a message would be refused.

// byteUsage is the space that streams use or may use, in bytes.
type byteUsage struct {
	// disk and memory are for the messages of streams with that storage, also those that wait in atomic batches.
	disk, memory int64
	// index is the memory for other data of all streams: their subjects, message IDs, TTLs and batches.
	index int64
}

// add adds other if sign is 1, and subtracts it if sign is -1.
func (u *byteUsage) add(other byteUsage, sign int64) {
	u.disk += sign * other.disk
	u.memory += sign * other.memory
	u.index += sign * other.index
}

// forStorage returns the space for messages with a storage type.
func (u *byteUsage) forStorage(storage string) int64 {
	if storage == api.StorageMemory {
		return u.memory
	}
	return u.disk
}

// usageLimit returns the space that the account's streams may use.
func (a *Account) usageLimit() byteUsage {
	return byteUsage{disk: limitOr(a.MaxDisk, math.MaxInt64), memory: limitOr(a.MaxMemory, math.MaxInt64)}
}

// limitOr returns a configured limit in bytes. If it is 0, which means that it is not set, limitOr
// returns fallback. A negative limit becomes 0: such streams may use no space.
func limitOr(configured, fallback int64) int64 {
	if configured == 0 {
		return fallback
	}
	return max(configured, 0)
}

// currentUsage returns the space that the stream uses.
func (s *stream) currentUsage() byteUsage {
	u := s.inStorage(int64(s.stored.Bytes()) + int64(s.batches.memory()))
	u.index = int64(s.indexMemory())
	return u
}

// inStorage returns a number of bytes as space in the stream's storage.
func (s *stream) inStorage(bytes int64) byteUsage {
	if s.config.Storage == api.StorageMemory {
		return byteUsage{memory: bytes}
	}
	return byteUsage{disk: bytes}
}

// reserve sets the space that the stream reserves. maxBytes can be -1, for no limit.
func (s *stream) reserve(maxBytes int64) {
	s.engine.reserved.add(s.reserved, -1)
	s.reserved = s.inStorage(max(maxBytes, 0))
	s.engine.reserved.add(s.reserved, 1)
}

// releaseSpace subtracts the space that the stream uses and reserves from the totals.
func (s *stream) releaseSpace() {
	s.engine.addUsage(s.usage, -1)
	s.reserve(0)
	delete(s.engine.batchStreams, s)
	delete(s.engine.changedStreams, s)
	delete(s.engine.expiringStreams, s)
	s.usageQueued = true // so that it is never measured again
}

// streamSet is a set of streams. The zero value is empty.
type streamSet map[*stream]struct{}

func (set *streamSet) add(s *stream) {
	if *set == nil {
		*set = make(streamSet)
	}
	(*set)[s] = struct{}{}
}

// usageChanged makes the next call of updateAllUsage measure the stream.
func (s *stream) usageChanged() {
	if !s.usageQueued {
		s.usageQueued = true
		s.engine.changedStreams.add(s)
	}
}

// updateUsage forgets some expired message IDs of a stream, and then measures it.
func (e *engine) updateUsage(s *stream) {
	s.duplicates.Forget(e.clock.Now-int64(s.config.Duplicates), e.meter)
	e.measure(s)
}

// measure measures the space of a stream again, and corrects the totals of its account and of all accounts.
func (e *engine) measure(s *stream) {
	now := s.currentUsage()
	e.addUsage(byteUsage{now.disk - s.usage.disk, now.memory - s.usage.memory, now.index - s.usage.index}, 1)
	s.usage = now
}

// addUsage changes the totals of the account and of all accounts. sign is 1 or -1.
func (e *engine) addUsage(u byteUsage, sign int64) {
	e.usage.add(u, sign)
	e.accountUsage.add(u, sign)
}

// measureWork is the work to measure a stream that is not in the CPU's cache.
const measureWork = 2

// updateAllUsage corrects the totals, because streams may have freed space since they were measured.
func (e *engine) updateAllUsage() {
	for s := range e.changedStreams {
		e.meter.Add(measureWork)
		s.engine.measure(s)
		s.usageQueued = false
		if delete(e.changedStreams, s); s.hasExpiringIndex() {
			e.expiringStreams.add(s)
		}
	}
	if e.usage.index < e.usageLimit.index || e.measuredAt == e.clock.Now {
		return
	}
	e.measuredAt = e.clock.Now
	budget := e.meter.Step()
	for s := range e.expiringStreams { // each loop over a map begins at another stream, so later calls reach the others
		e.meter.Add(measureWork)
		if s.engine.updateUsage(s); !s.hasExpiringIndex() {
			delete(e.expiringStreams, s)
		}
		if budget.Spent() {
			return
		}
	}
}

// hasExpiringIndex reports whether the stream's index can shrink although no message is removed.
func (s *stream) hasExpiringIndex() bool {
	return s.duplicates.Memory()+s.batches.memory()+s.schedules.Len() > 0
}

// checkUsage returns an error if there is no space for a message, because of a limit or because the
// disk is full. id is the message ID, or "".
func (e *engine) checkUsage(s *stream, msg *newMessage, id string) *api.Error {
	s.duplicates.Forget(e.clock.Now-int64(s.config.Duplicates), e.meter)
	if e.usageExceeded(s, msg, id) != nil {
		e.measure(s)
		e.updateAllUsage()
		if err := e.usageExceeded(s, msg, id); err != nil {
			e.warnOfLimit(s, err)
			return err
		}
	}
	if s.config.Storage == api.StorageFile && e.takeSpace != nil && !e.takeSpace(len(msg.subject)+len(msg.header)+len(msg.payload)) {
		return api.ErrNoResources
	}
	s.usageChanged() // the caller stores the message
	return nil
}

// warnOfLimit logs that messages are refused because of a limit, at most once every 10 s.
func (e *engine) warnOfLimit(s *stream, err error) {
	if e.lastWarned == 0 || e.clock.Now-e.lastWarned >= int64(10*time.Second) {
		e.lastWarned = e.clock.Now
		e.warn("a limit for streams is reached: new messages are refused. Purge or delete streams, or raise the limit", "error", err, "stream", s.config.Name, "account", e.accountName)
	}
}

// sizeOf returns the number of bytes with which a message counts towards the limits.
func (s *stream) sizeOf(msg *newMessage) int64 {
	return int64(s.stored.Size(&store.Message{Subject: msg.subject, Header: msg.header, Payload: msg.payload}))
}

// usageExceeded returns an error if a message would exceed a limit for all streams or for the
// account. As in nats-server, the last message may end above the limit for all streams.
func (e *engine) usageExceeded(s *stream, msg *newMessage, id string) *api.Error {
	accountLimit, storage := e.account.usageLimit(), s.config.Storage
	var earlier int64 // the messages of the same batch, which are not in the totals while they are checked
	if msg.batch != nil {
		earlier = int64(msg.batch.bytes)
	}
	switch {
	case e.usage.forStorage(storage)+earlier >= e.usageLimit.forStorage(storage),
		// Only some messages, such as those with an ID or a new subject, need more memory for the index.
		e.usage.index >= e.usageLimit.index && (id != "" || msg.needsMemory() || s.stored.GrowsIndex(msg.subject)):
		return api.ErrNoResources
	case accountLimit.forStorage(storage) < math.MaxInt64 && e.accountUsage.forStorage(storage)+earlier+s.sizeOf(msg) > accountLimit.forStorage(storage):
		return api.ErrAccountLimit
	}
	return nil
}

// checkReservation returns an error if the max_bytes of all streams, including the stream c, exceed
// a limit. So max_bytes reserves space for a stream. A new stream without max_bytes counts as one
// byte, so that it is refused if no space is left at all.
func (e *engine) checkReservation(c *api.StreamConfig) *api.Error {
	err, accountLimit := api.ErrStorage, e.account.usageLimit()
	if c.Storage == api.StorageMemory {
		err = api.ErrMemory
	}
	if min(e.usageLimit.forStorage(c.Storage), accountLimit.forStorage(c.Storage)) == math.MaxInt64 {
		return nil
	}
	var own, inAll int64
	if s := e.streams[c.Name]; s != nil {
		own = s.reserved.forStorage(c.Storage)
	}
	for _, other := range e.engines {
		inAll += other.reserved.forStorage(c.Storage)
	}
	inAll, inAccount := inAll-own, e.reserved.forStorage(c.Storage)-own // reserved by other streams
	bytes := max(c.MaxBytes, 0)
	if e.streams[c.Name] == nil {
		bytes = max(bytes, 1)
	}
	if bytes > e.usageLimit.forStorage(c.Storage)-inAll || bytes > accountLimit.forStorage(c.Storage)-inAccount {
		return err
	}
	return nil
}
