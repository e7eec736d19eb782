package wake

import (
	"bytes"
	"log/slog"
	"slices"
	"time"

	"vigil/internal/wake/pairs"
)

const recordInterval = time.Second

// saveFunc replaces the content of the file.
type saveFunc func(text []byte) error

// recorder keeps the file up to date. One goroutine at a time may use it.
type recorder struct {
	port uint16
	save saveFunc
	log  *slog.Logger

	saved     []byte // the content of the file; nil before the first write, and after an error
	version   version
	hasWarned bool // since the last write that succeeded
}

// version changes if the pairs may have changed.
type version struct {
	changes    uint64
	unanswered int // never grows
}

func (r *recorder) update(clients pairs.Source, unanswered []pairs.Pair) {
	latest := version{changes: clients.Changes(), unanswered: len(unanswered)}
	if r.saved != nil && latest == r.version {
		return
	}
	r.version = latest
	present := slices.DeleteFunc(clients.Pairs(), func(p pairs.Pair) bool {
		return p.Local.Port() != r.port || !canPrompt(p)
	})
	r.write(append(present, unanswered...))
}

func (r *recorder) write(all []pairs.Pair) {
	text := format(all)
	if bytes.Equal(text, r.saved) { // a health check has come and left, for example
		return
	}
	err := r.save(text)
	if err == nil {
		r.saved = text
		r.hasWarned = false
		return
	}
	if !r.hasWarned {
		r.log.Warn("cannot write the wake file; the broker tries again while it runs", "error", err)
	}
	r.saved = nil
	r.hasWarned = true
}
