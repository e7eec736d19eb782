package engine

import (
	"math"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
)

// The totals of an account and of all accounts must never be too low. So code that makes a stream grow measures it at
// once. Code that frees space only calls usageChanged: the stream is measured before a message would be refused.

// Space is the space that streams use or may use, in bytes.
type Space struct {
	// Disk and Memory are for the messages of streams with that storage, and for their growth by unfinished atomic batches.
	Disk, Memory int64
	// Index is the memory for other data of all streams: their subjects, message IDs, TTLs and batches.
	Index int64
	// ids is the part of Index for message IDs.
	ids int64
}

// add adds other if sign is 1, and subtracts it if sign is -1.
func (u *Space) add(other Space, sign int64) {
	u.Disk += sign * other.Disk
	u.Memory += sign * other.Memory
	u.Index += sign * other.Index
	u.ids += sign * other.ids
}

// forStorage returns the space for messages with a storage type.
func (u *Space) forStorage(storage string) int64 {
	if storage == api.StorageMemory {
		return u.Memory
	}
	return u.Disk
}

// brokerUsage is the space of the streams of all accounts.
type brokerUsage struct {
	used, limit Space
	reserved    Space // the sum of max_bytes
	assets      assetBudget
	// takeDisk reserves disk space for a message of size bytes. It returns false if the disk is full. nil means no limit.
	takeDisk func(size int) bool

	// changed has the streams that may have stored or removed messages since correct has measured them. expiring has the
	// streams whose index can shrink with time. measuredAt is the last time at which correct has measured these.
	changed, expiring streamSet
	measuredAt        int64
	// lastWarned is the time of the last log line about a limit, on the monotonic clock.
	lastWarned int64
}

// newBrokerUsage returns the usage without streams. The assets have the same limit as the index: the memory budget.
func newBrokerUsage(limit Space) brokerUsage {
	return brokerUsage{limit: limit, assets: assetBudget{limit: limit.Index}}
}

// streamSet is a set of streams. The zero value is empty.
type streamSet map[*stream]struct{}

func (set *streamSet) add(s *stream) {
	if *set == nil {
		*set = make(streamSet)
	}
	(*set)[s] = struct{}{}
}

// accountUsage is the space of the streams of one account.
type accountUsage struct {
	*environment
	all     *brokerUsage
	account *Account // for its limits

	used     Space
	reserved Space // the sum of max_bytes
}

// add changes the totals of the account and of all accounts. sign is 1 or -1.
func (u *accountUsage) add(bytes Space, sign int64) {
	u.all.used.add(bytes, sign)
	u.used.add(bytes, sign)
}

// reserve is like add, for the space that max_bytes reserves.
func (u *accountUsage) reserve(bytes Space, sign int64) {
	u.all.reserved.add(bytes, sign)
	u.reserved.add(bytes, sign)
}

// correct corrects the totals, because streams of any account may have freed space since they were measured.
func (u *accountUsage) correct() {
	all := u.all
	for s := range all.changed {
		u.meter.Add(measureWork)
		s.measureChanged()
		delete(all.changed, s)
		if s.hasExpiringIndex() {
			all.expiring.add(s)
		}
	}
	if !all.isNearIndexLimit() || all.measuredAt == u.clock.Now {
		return
	}
	all.measuredAt = u.clock.Now
	budget := u.meter.Step()
	for s := range all.expiring { // each loop over a map begins at another stream, so later calls reach the others
		u.meter.Add(measureWork)
		s.forgetExpiredIDs()
		s.measure()
		if !s.hasExpiringIndex() {
			delete(all.expiring, s)
		}
		if budget.Spent() {
			return
		}
	}
}

// refusesID reports whether a stream whose message IDs use idBytes gets no further ID. An eighth of idBytes must stay
// free in the memory budget, so that one import does not stop the other streams.
func (all *brokerUsage) refusesID(idBytes int64) bool {
	return all.used.Index+idBytes/8 >= all.limit.Index
}

// isNearIndexLimit reports whether the memory budget would refuse an ID if one stream had all IDs.
func (all *brokerUsage) isNearIndexLimit() bool { return all.refusesID(all.used.ids) }

// isAtIndexLimit reports whether at least one stream refuses messages because of the memory budget. Call correct first.
func (all *brokerUsage) isAtIndexLimit() bool {
	if !all.isNearIndexLimit() { // saves the loop
		return false
	}
	var largest int64
	for s := range all.expiring {
		largest = max(largest, s.usage.measured.ids)
	}
	return all.refusesID(largest)
}

// isFullOfIDs reports whether the index is at its limit, and at least half of it is message IDs. Call correct first.
func (all *brokerUsage) isFullOfIDs() bool {
	return all.used.ids > 0 && all.used.ids >= all.used.Index/2 && all.isAtIndexLimit()
}

// fullOfIDs is the text for isFullOfIDs. A purge would not help, because an ID outlasts its message.
const fullOfIDs = "message IDs fill the memory budget: the busiest streams refuse messages with an ID until older IDs expire. " +
	"Restart the broker with a higher --memory_budget, or shorten the duplicate window (duplicate_window) of the busiest streams"

// warnOfLimit logs that a stream refuses messages because of a limit, at most once every 10 s.
func (s *stream) warnOfLimit(err *api.Error) {
	u, all, storage := s.usage.account, s.usage.account.all, s.config.Storage
	if all.lastWarned != 0 && u.clock.Now-all.lastWarned < int64(10*time.Second) {
		return
	}
	all.lastWarned = u.clock.Now
	text := "a limit for streams is reached: new messages are refused. Raise the limit, or purge or delete streams other than work queues"
	hasSpace := err != api.ErrAccountLimit && all.used.forStorage(storage) <= all.limit.forStorage(storage)
	if hasSpace && all.isFullOfIDs() {
		text = fullOfIDs
	}
	u.warn(text, "error", err, "stream", s.config.Name, "account", u.accountName)
}

// checkReservation returns an error if the max_bytes of all streams, including the stream c, exceed a limit. So max_bytes
// reserves space for a stream. A new stream without max_bytes counts as one byte, so that it is refused if no space is
// left at all. existing is the stream to update, or nil.
func (u *accountUsage) checkReservation(c *api.StreamConfig, existing *stream) *api.Error {
	err := api.ErrStorage
	if c.Storage == api.StorageMemory {
		err = api.ErrMemory
	}
	limits := u.account.usageLimit()
	brokerLimit, accountLimit := u.all.limit.forStorage(c.Storage), limits.forStorage(c.Storage)
	if min(brokerLimit, accountLimit) == math.MaxInt64 {
		return nil
	}
	bytes, own := max(c.MaxBytes, 1), int64(0)
	if existing != nil {
		bytes, own = max(c.MaxBytes, 0), existing.usage.reserved.forStorage(c.Storage)
	}
	othersInAll, othersInAccount := u.all.reserved.forStorage(c.Storage)-own, u.reserved.forStorage(c.Storage)-own
	if bytes > brokerLimit-othersInAll || bytes > accountLimit-othersInAccount {
		return err
	}
	return nil
}

// streamUsage is the space of one stream.
type streamUsage struct {
	account  *accountUsage
	measured Space // at the last call of measure
	reserved Space // by max_bytes
	// assets is the memory for the stream and its consumers, and own is the stream's part of it.
	assets assetGroup
	own    assetMemory
	// isListed is set while the stream is in brokerUsage.changed, and after it has released its space.
	isListed bool
	// configLength is the length of the configuration in a report, in bytes.
	configLength int64
}

// countConfig counts the memory and the length of a new or changed configuration.
func (u *streamUsage) countConfig(config *api.StreamConfig) {
	u.own.count(&u.assets, config.Size(), 0)
	u.configLength = service.EncodedLength(new(config.WithLevels()))
}

// reserve sets the space that the stream reserves. maxBytes can be -1, for no limit.
func (s *stream) reserve(maxBytes int64) {
	u := &s.usage
	u.account.reserve(u.reserved, -1)
	u.reserved = s.inStorage(max(maxBytes, 0))
	u.account.reserve(u.reserved, 1)
}

// releaseSpace subtracts the space that the stream uses and reserves from the totals.
func (s *stream) releaseSpace() {
	u := &s.usage
	u.account.add(u.measured, -1)
	s.reserve(0)
	u.assets.leave()
	delete(s.engine.batchStreams, s)
	delete(u.account.all.changed, s)
	delete(u.account.all.expiring, s)
	u.isListed = true // so that it is never measured again
}

// usageChanged makes the next call of correct measure the stream.
func (s *stream) usageChanged() {
	if u := &s.usage; !u.isListed {
		u.isListed = true
		u.account.all.changed.add(s)
	}
}

// measureChanged measures a stream that leaves brokerUsage.changed.
func (s *stream) measureChanged() {
	s.measure()
	s.usage.isListed = false
}

// measure measures the space of the stream again, and corrects the totals of its account and of all accounts.
func (s *stream) measure() {
	now, before := s.currentUsage(), &s.usage.measured
	s.usage.account.add(Space{now.Disk - before.Disk, now.Memory - before.Memory, now.Index - before.Index, now.ids - before.ids}, 1)
	*before = now
}

// forgetExpiredIDs makes the message IDs expire that are older than the duplicate window.
func (s *stream) forgetExpiredIDs() {
	s.duplicates.Forget(s.clock.Now-int64(s.config.Duplicates), s.meter)
}

// checkUsage returns an error if there is no space for a message, because of a limit or because the disk is full. id is
// the message ID, or empty.
func (s *stream) checkUsage(msg *newMessage, id []byte) *api.Error {
	u := s.usage.account
	s.forgetExpiredIDs()
	if s.usageExceeded(msg, id) != nil {
		s.measure()
		u.correct()
		if err := s.usageExceeded(msg, id); err != nil {
			s.warnOfLimit(err)
			return err
		}
	}
	if s.config.Storage == api.StorageFile && u.all.takeDisk != nil {
		fits := u.all.takeDisk(len(msg.subject) + len(msg.header) + len(msg.payload))
		if !fits {
			return api.ErrNoResources
		}
	}
	s.usageChanged() // the caller stores the message
	return nil
}

// usageExceeded returns an error if a message would exceed a limit for all streams or for the account. As in nats-server,
// messages are refused only when all streams are above their limit. So streams whose max_bytes add up to that limit go
// on when they are full, and the last message of other streams may end above it.
func (s *stream) usageExceeded(msg *newMessage, id []byte) *api.Error {
	u, all, storage := s.usage.account, s.usage.account.all, s.config.Storage
	accountLimit := u.account.usageLimit()
	var earlier int64 // the messages of the same batch, which are not in the totals while they are checked
	if msg.batch != nil {
		earlier = s.growthBy(int64(msg.batch.bytes))
	}
	switch {
	case all.used.forStorage(storage)+earlier > all.limit.forStorage(storage),
		len(id) > 0 && all.refusesID(s.usage.measured.ids),
		// Only some other messages, such as those with a new subject, need more memory for the index.
		all.used.Index >= all.limit.Index && (msg.needsMemory() || s.stored.GrowsIndex(msg.subject)):
		return api.ErrNoResources
	case accountLimit.forStorage(storage) < math.MaxInt64 && u.used.forStorage(storage)+earlier+s.sizeOf(msg) > accountLimit.forStorage(storage):
		return api.ErrAccountLimit
	}
	return nil
}

// growthBy returns the number of bytes by which the stream grows if it gets messages of this size. It does not grow
// above max_bytes: it discards old messages, or refuses the new ones.
func (s *stream) growthBy(size int64) int64 {
	if size == 0 || s.config.MaxBytes <= 0 {
		return size
	}
	return min(size, max(s.config.MaxBytes-int64(s.stored.Bytes()), 0))
}

// currentUsage returns the space that the stream uses.
func (s *stream) currentUsage() Space {
	u := s.inStorage(int64(s.stored.Bytes()) + s.growthBy(int64(s.batches.memory())))
	u.ids = int64(s.duplicates.Memory())
	u.Index = u.ids + int64(s.stored.IndexMemory()+s.ttls.Memory()+s.schedules.Memory()+s.batches.memory())
	return u
}

// inStorage returns a number of bytes as space in the stream's storage.
func (s *stream) inStorage(bytes int64) Space {
	if s.config.Storage == api.StorageMemory {
		return Space{Memory: bytes}
	}
	return Space{Disk: bytes}
}

// hasExpiringIndex reports whether the stream's index can shrink although no message is removed.
func (s *stream) hasExpiringIndex() bool {
	return s.duplicates.Memory()+s.batches.memory()+s.schedules.Len() > 0
}

// sizeOf returns the number of bytes with which a message counts towards the limits.
func (s *stream) sizeOf(msg *newMessage) int64 {
	return int64(s.stored.Size(&store.Message{Subject: msg.subject, Header: msg.header, Payload: msg.payload}))
}

// measureWork is the work to measure a stream that is not in the CPU's cache.
const measureWork = 2

// usageLimit returns the space that the account's streams may use.
func (a *Account) usageLimit() Space {
	return Space{Disk: api.LimitOr(a.MaxDisk, math.MaxInt64), Memory: api.LimitOr(a.MaxMemory, math.MaxInt64)}
}
