package engine

import (
	"encoding/json"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/due"
)

// A stream is unreadable if one of its files cannot be opened or read, or if its configuration cannot be decoded. It
// stops until the broker is restarted, and keeps its name and its subjects. Other streams still work.
//
// A read can fail in the middle of an operation. From then on, the store returns no messages of the stream and drops
// its changes. The method isUnreadable reports this at once. Before the next commit, the session stops the stream.

// stopStream stops a served stream. It keeps its subscriptions, so that publishers get an error.
func (e *Engine) stopStream(s *stream) {
	e.suspendStream(s)
	e.addUnreadable(s)
	for _, c := range s.consumers.byName {
		c.EndRequests("408 Request Timeout") // the client's next request gets "no responders"
	}
}

func (e *Engine) addUnreadable(s *stream) {
	s.stopped, e.unreadable[s.config.Name] = true, s
	e.subs.streamsChanged()
}

// decodeStream returns the configuration of a stored stream. If the stream cannot be served, decodeStream reserves its
// name and its subjects, and returns false.
func (e *Engine) decodeStream(st *store.Stream) (saved storedStream, ok bool) {
	_, name := api.SplitStoredName(st.Name())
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
	s := e.suspended.stream(name)
	delete(e.suspended.streams, name)
	if s == nil { // not from newStream, which would decode more of the stream's data and save it again
		config := api.StreamConfig{Name: name, Storage: api.StorageFile, Subjects: saved.Config.Subjects, NoAck: saved.Config.NoAck}
		s = e.newBareStream(config, st)
		s.queue, s.ttls, s.schedules = e.scheduler.QueueOf(name), new(due.Table), new(due.Table)
		e.subs.subscribe(s)
	}
	e.addUnreadable(s)
	return saved, false
}
