package wake

import (
	"bytes"
	"log/slog"
	"slices"
	"time"

	"vigil/internal/failover/wake/pairs"
)

const recordInterval = time.Second

// storage is the file.
type storage interface {
	save(text []byte) error
	// has reports whether the file still has the text that was saved. An earlier broker that ends
	// in lame duck mode may have replaced it.
	has(text []byte) bool
}

// recorder keeps the file up to date. One goroutine at a time may use it.
type recorder struct {
	port uint16
	file storage
	log  *slog.Logger

	saved     []byte // the content of the file; nil if it is unknown
	version   version
	hasWarned bool // since the last write that succeeded
}

// version changes if the pairs may have changed.
type version struct {
	changes    uint64
	unanswered int // never grows
}

func (r *recorder) update(clients pairs.Source, unanswered []pairs.Pair) {
	if !r.file.has(r.saved) {
		r.saved = nil
	}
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
	err := r.file.save(text)
	if err == nil {
		r.saved = text
		r.hasWarned = false
		return
	}
	if !r.hasWarned {
		r.log.Warn("cannot write the wake file; trying again every second", "error", err)
	}
	r.saved = nil
	r.hasWarned = true
}
