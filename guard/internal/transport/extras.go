package transport

import (
	"slices"
	"sync"
	"time"

	"vigil/connection"
)

// extraList has the transports of a program's extra connections. They carry replies, so the
// program's Close must wait for them, too.
type extraList struct {
	mu   sync.Mutex
	open []extra // guarded by mu; it keeps those that end after the program's Close
}

// extra is such a transport.
type extra interface {
	// awaitReplies waits for its end, and returns the replies that may be lost.
	awaitReplies(deadline time.Time) connection.Tally
}

func (l *extraList) add(x extra) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = append(l.open, x)
}

func (l *extraList) remove(x extra) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = slices.DeleteFunc(l.open, func(other extra) bool { return other == x })
}

func (l *extraList) awaitReplies(deadline time.Time) (unconfirmed connection.Tally) {
	l.mu.Lock()
	open := slices.Clone(l.open)
	l.mu.Unlock()
	for _, x := range open {
		unconfirmed = unconfirmed.Plus(x.awaitReplies(deadline))
	}
	return unconfirmed
}
