package readers

import (
	"maps"
	"sync"
	"time"
)

// Deletions has the recent requests that delete a consumer or a stream, from all connections of a process or a proxy. A program
// may stop a reader, and delete its consumer on another connection. The server's status can then overtake the reader's end.
// The zero value is empty, and is safe for concurrent use.
type Deletions struct {
	mu sync.Mutex

	// Guarded by mu.
	at       map[deletion]time.Time
	prunedAt time.Time
}

type deletion struct{ program, subject string }

// Program is one program's view of Deletions. The zero value records nothing.
type Program struct {
	Deletions *Deletions
	ID        func() string // the same for all its connections
}

func (p Program) addDeletion(subject []byte, now time.Time) {
	if p.Deletions != nil {
		p.Deletions.add(deletion{p.ID(), string(subject)}, now)
	}
}

// hasEnded reports whether the program's own deletion of the consumer or its stream has caused the reader's last status.
func (p Program) hasEnded(r *pullReader) bool {
	isCause := func(subject string) bool {
		at := p.Deletions.latest(deletion{p.ID(), subject})
		return !at.Before(r.bornAt) && r.refusal.first.Sub(at).Abs() <= refusalTime
	}
	return p.Deletions != nil && (isCause(r.stream.subject(deleteVerb, r.consumer)) || isCause(r.stream.subject(deleteStreamVerb, "")))
}

func (d *Deletions) add(key deletion, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.at == nil {
		d.at = make(map[deletion]time.Time)
	}
	if now.Sub(d.prunedAt) > reportAfter {
		d.prunedAt = now
		maps.DeleteFunc(d.at, func(_ deletion, at time.Time) bool { return now.Sub(at) > reportAfter })
	}
	if len(d.at) < maxReaders {
		d.at[key] = now
	}
}

func (d *Deletions) latest(key deletion) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.at[key]
}
