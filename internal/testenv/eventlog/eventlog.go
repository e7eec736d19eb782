// Package eventlog records the events of clients, so that tests can wait for them.
package eventlog

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

// Entry is an event, and the time at which OnEvent was called.
type Entry struct {
	connection.Event
	ReceivedAt time.Time
}

// Log records events. The zero value is empty. Its waits end the test after testenv.Patience.
type Log struct {
	mu      sync.Mutex
	entries []Entry
	changed chan struct{} // closed by the next Add; nil if no goroutine waits
	next    int           // the index at which Next continues; only the test's goroutine uses it
}

// Add is for OnEvent.
func (l *Log) Add(e connection.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, Entry{e, time.Now()})
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// Entries returns all events so far. The caller must not change them.
func (l *Log) Entries() []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.entries)
}

// All returns the events of a kind so far.
func (l *Log) All(kind connection.EventKind) []Entry { return ofKind(l.Entries(), kind) }

func ofKind(entries []Entry, kind connection.EventKind) []Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return e.Kind != kind })
}

// Await waits until find returns an event. find gets all events so far. what names the event.
func (l *Log) Await(t testing.TB, what string, find func([]Entry) (Entry, bool)) Entry {
	t.Helper()
	for timeout := time.After(testenv.Patience); ; {
		l.mu.Lock()
		if l.changed == nil {
			l.changed = make(chan struct{})
		}
		entries, changed := l.entries, l.changed
		l.mu.Unlock()
		if e, ok := find(entries); ok {
			return e
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("no %s; there were:\n%s", what, l)
		}
	}
}

// First waits for the first event that matches, and whose index is at least from. It also returns the index.
func (l *Log) First(t testing.TB, what string, from int, matches func(Entry) bool) (e Entry, index int) {
	t.Helper()
	e = l.Await(t, what, func(entries []Entry) (Entry, bool) {
		for index = from; index < len(entries); index++ {
			if matches(entries[index]) {
				return entries[index], true
			}
		}
		return Entry{}, false
	})
	return e, index
}

// Nth waits for the event of a kind with the number n. The first one has the number 1.
func (l *Log) Nth(t testing.TB, kind connection.EventKind, n int) connection.Event {
	t.Helper()
	return l.Await(t, fmt.Sprintf("event %d of the kind %q", n, kind), func(entries []Entry) (Entry, bool) {
		if found := ofKind(entries, kind); len(found) >= n {
			return found[n-1], true
		}
		return Entry{}, false
	}).Event
}

// Next waits for the next event of a kind, after the one that Next or NextThat has returned last.
func (l *Log) Next(t testing.TB, kind connection.EventKind) connection.Event {
	t.Helper()
	return l.NextThat(t, fmt.Sprintf("event of the kind %q", kind), func(e connection.Event) bool { return e.Kind == kind })
}

// NextThat is like Next, for an event that matches.
func (l *Log) NextThat(t testing.TB, what string, matches func(connection.Event) bool) connection.Event {
	t.Helper()
	e, index := l.First(t, what, l.next, func(e Entry) bool { return matches(e.Event) })
	l.next = index + 1
	return e.Event
}

// String returns one event a line. Of many events, it returns the first and the last ones.
func (l *Log) String() string {
	const atEachEnd = 25
	var b strings.Builder
	entries := l.Entries()
	for i, e := range entries {
		switch {
		case i < atEachEnd || i >= len(entries)-atEachEnd:
			fmt.Fprintf(&b, "\t%s %v\n", e.At.Format("15:04:05.000"), e.Event)
		case i == atEachEnd:
			b.WriteString("\t…\n")
		}
	}
	return b.String()
}
