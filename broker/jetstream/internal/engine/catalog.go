package engine

import (
	"cmp"
	"slices"

	"vigil/broker/jetstream/internal/api"
)

// catalog has the streams of an account by their names. A stream is in one of three groups: served, suspended or
// unreadable. While the store is opened again, a served stream can have the name of a suspended one.
type catalog struct {
	streams   map[string]*stream // those that are served
	suspended suspension
	// unreadable has the streams that are stopped until the broker is restarted, because their data cannot be read.
	unreadable map[string]*stream
}

// suspension is the time from a failure of the store on disk until it is open again. The zero value means that the store
// works.
type suspension struct {
	streams map[string]*stream // all that were on disk
	err     *api.Error         // for their publishers
}

func (x *suspension) isActive() bool { return x.err != nil }

// stream returns the suspended stream with a name, or nil.
func (x *suspension) stream(name string) *stream { return x.streams[name] }

func (x *suspension) has(name string) bool { return x.streams[name] != nil }

// served returns the served stream with a name, or nil.
func (x *catalog) served(name string) *stream { return x.streams[name] }

// subjectOwner returns the served or unreadable stream with a name, or nil.
func (x *catalog) subjectOwner(name string) *stream {
	return cmp.Or(x.streams[name], x.unreadable[name])
}

// hasStream reports whether a stream of any group has the name.
func (x *catalog) hasStream(name string) bool {
	return x.subjectOwner(name) != nil || x.suspended.has(name)
}

// failureOf returns an error if the served or unreadable stream with a name has failed.
func (x *catalog) failureOf(name string) *api.Error {
	if s := x.subjectOwner(name); s != nil {
		return s.requestFailure()
	}
	return nil
}

// checkServed returns an error unless a readable stream with the name is served.
func (x *catalog) checkServed(name string) *api.Error {
	switch {
	case x.subjectOwner(name) != nil:
		return x.failureOf(name)
	case x.suspended.has(name):
		return api.ErrUnavailable
	}
	return api.ErrNoStream
}

// isServed reports whether the engine still serves the stream.
func (s *stream) isServed() bool { return s.engine.served(s.config.Name) == s }

// Gone implements [tasks.Stream].
func (s *stream) Gone() *api.Error {
	switch e, name := s.engine, s.config.Name; {
	case s.hasFailed(): // no task may use the results of a failed read
		return s.requestFailure()
	case s.isServed():
		return nil
	case e.served(name) != nil || e.suspended.has(name): // the store has failed, and may be open again
		return api.ErrUnavailable
	}
	return api.ErrNoStream
}

// sorted returns the values of a map, sorted by key.
func sorted[T any](m map[string]T) []T {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	list := make([]T, len(names))
	for i, name := range names {
		list[i] = m[name]
	}
	return list
}
