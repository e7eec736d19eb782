package jetstream

import (
	"cmp"
	"encoding/json"
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/due"
)

// A stream is unreadable if one of its files cannot be opened or read, or if its configuration cannot be decoded. It
// stops until the broker is restarted, and keeps its name and its subjects. Other streams still work.
//
// A read can fail in the middle of an operation. From then on, the store returns no messages of the stream and drops
// its changes. So code that would confirm a change, or report that a message does not exist, checks isUnreadable first.
// Before the next commit, the session stops the stream.

// isUnreadable reports whether the stream is stopped, or will be before the next commit.
func (s *stream) isUnreadable() bool { return s.stopped || s.stored.Err() != nil }

// isUnreadable reports whether the account has an unreadable stream with that name.
func (e *engine) isUnreadable(name string) bool {
	s := e.streams[name]
	return s != nil && s.isUnreadable() || e.unreadable[name] != nil
}

// namesUnreadable reports whether a request is about an unreadable stream.
func (e *engine) namesUnreadable(r *api.Request) bool {
	return len(r.Names) > 0 && e.isUnreadable(r.Names[0])
}

// subjectOwner returns the served or unreadable stream with that name, or nil.
func (e *engine) subjectOwner(name string) *stream {
	return cmp.Or(e.streams[name], e.unreadable[name])
}

// checkStored returns an error if the stream has become unreadable. The changes since p are then not stored.
func (s *stream) checkStored(p store.Savepoint) *api.Error {
	if s.stored.Err() == nil {
		return nil
	}
	s.stored.RollBack(p)
	return api.ErrUnreadable
}

// endDirect sends the last status for a direct get. A search in an unreadable stream may have missed messages, so the
// client gets "no responders" instead.
func (s *stream) endDirect(reply []byte, status, headers string) {
	if s.isUnreadable() {
		s.noResponders(reply)
	} else {
		s.out.Status(reply, status, headers)
	}
}

// stopUnreadable stops the streams that have become unreadable, logs them, and updates the health.
func (s *session) stopUnreadable() {
	disk := s.shared.disk
	if disk == nil {
		return
	}
	for _, st := range disk.Unreadable() {
		account, name := splitStoredName(st.Name())
		for _, e := range s.shared.engines {
			if served := e.streams[name]; served != nil && served.stored == st {
				e.stopStream(served)
			}
		}
		if s.loggedUnreadable[st] {
			continue
		}
		s.loggedUnreadable[st] = true
		if name == "" {
			s.service.log.Error("cannot read the state of a stream: it is not served, and its messages are kept. Make the file readable and restart the broker", "error", st.Err())
		} else {
			s.service.log.Error("cannot read a file of a stream: the stream is stopped, and its messages are kept. Make the file readable and restart the broker", "stream", name, "account", account, "error", st.Err())
		}
	}
	if !s.loggedKeptJournal && disk.KeepsJournal() {
		s.loggedKeptJournal = true
		s.service.log.Warn("the journal is kept for a stream whose files cannot be accessed: it grows with the changes of all streams until the broker is restarted. Do not remove its files: they have acknowledged messages", "directory", s.service.path())
	}
	s.service.leftOut.Store(disk.Unserved() > 0)
	hasStopped := slices.ContainsFunc(s.shared.engines, func(e *engine) bool { return len(e.unreadable) > 0 })
	s.service.unreadable.Store(hasStopped || len(disk.Unreadable()) > 0 || disk.KeepsJournal())
}

// reportUndecodable logs a stream whose stored configuration, or that of a consumer, cannot be decoded.
func (s *streamService) reportUndecodable(storedName string, err error) {
	account, name := splitStoredName(storedName)
	s.log.Error("cannot decode the configuration of a stream: the stream is stopped, and its messages are kept. Restart with the version of Vigil that has written it, or restore the store from a backup",
		"stream", name, "account", account, "error", err)
}

// stopStream stops a served stream. It keeps its subscriptions, so that publishers get an error.
func (e *engine) stopStream(s *stream) {
	e.suspendStream(s)
	e.addUnreadable(s)
	for _, c := range s.consumers.byName {
		c.EndRequests("408 Request Timeout") // the client's next request gets "no responders"
	}
}

func (e *engine) addUnreadable(s *stream) {
	s.stopped, e.unreadable[s.config.Name] = true, s
	e.subjectChanges++
}

// decodeStream returns the configuration of a stored stream. If the stream cannot be served, decodeStream reserves its
// name and its subjects, and returns false.
func (e *engine) decodeStream(st *store.Stream) (saved storedStream, ok bool) {
	_, name := splitStoredName(st.Name())
	if e.unreadable[name] != nil { // it was stopped before the store was opened again
		return saved, false
	}
	err := json.Unmarshal(st.Config(), &saved)
	if err == nil && st.Err() == nil {
		return saved, true
	}
	if st.Err() == nil {
		e.undecodable(st.Name(), err)
	}
	s := e.suspended[name]
	delete(e.suspended, name)
	if s == nil { // not from newStream, which would decode more of the stream's data and save it again
		config := api.StreamConfig{Name: name, Storage: api.StorageFile, Subjects: saved.Config.Subjects, NoAck: saved.Config.NoAck}
		s = &stream{engine: e, environment: e.environment, config: config, stored: st, quotedName: api.Quote(name), sids: make(map[string]string), consumers: newConsumerIndex(e.meter)}
		s.queue, s.ttls, s.schedules = e.scheduler.QueueOf(name), new(due.Table), new(due.Table)
		e.subscribe(s)
	}
	e.addUnreadable(s)
	return saved, false
}
