package eventhub

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// TestLog checks the level and the attributes of each kind of event.
func TestLog(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	refused := &connection.Loss{Cause: connection.CauseRefused}
	gone := &connection.Loss{Cause: connection.CauseHostGone, Evidence: heartbeat.Evidence{Silence: 1800 * time.Millisecond}}
	var out bytes.Buffer
	log := NewLog(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey || a.Key == slog.MessageKey || a.Key == "text" {
				return slog.Attr{}
			}
			return a
		},
	})), "publisher", "")
	for _, tc := range []struct {
		event connection.Event
		want  string
	}{
		{connection.Event{Kind: connection.EventConnected, Server: "a"}, `INFO event=connected server=a`},
		{connection.Event{Kind: connection.EventSuspect, Server: "a", Cause: connection.CauseFrozen, Evidence: heartbeat.Evidence{Silence: time.Second}},
			`INFO event=suspect server=a cause=frozen silent_for=1s`},
		{connection.Event{Kind: connection.EventLost, Server: "a", Loss: gone, Unconfirmed: connection.Tally{Messages: 2, Bytes: 90}},
			`WARN event=lost server=a cause=host_gone silent_for=1.8s unconfirmed=2 unconfirmed_bytes=90`},
		{connection.Event{Kind: connection.EventRetrying, Server: "a", Attempt: 1}, `INFO event=retrying server=a attempt=1`},
		{connection.Event{Kind: connection.EventRetrying, Server: "a", Attempt: 2, Err: refused}, `INFO event=retrying server=a attempt=2 error="connection refused"`},
		{connection.Event{Kind: connection.EventRetrying, Server: "a", Attempt: 3, Err: refused}, `DEBUG event=retrying server=a attempt=3 error="connection refused"`},
		{connection.Event{Kind: connection.EventResumed, Server: "a", Attempt: 3, Loss: gone, DeafFrom: at, DeafTo: at.Add(3 * time.Second)},
			`INFO event=resumed server=a cause=host_gone deaf_from=2026-01-02T03:04:05.000Z deaf_to=2026-01-02T03:04:08.000Z deaf_for=3s unconfirmed=0 attempt=3`},
		{connection.Event{Kind: connection.EventResumed, Loss: gone, DeafFrom: at, DeafTo: at, Err: errors.New("no")},
			`WARN event=resumed server="" cause=host_gone deaf_from=2026-01-02T03:04:05.000Z deaf_to=2026-01-02T03:04:05.000Z deaf_for=0s unconfirmed=0 error=no`},
		{connection.Event{Kind: connection.EventLost, Loss: &connection.Loss{Cause: connection.CauseLameDuck}}, `INFO event=lost server="" cause=lame_duck unconfirmed=0`},
		{connection.Event{Kind: connection.EventLost, Loss: gone, Unconfirmed: connection.Tally{Bytes: 90}}, `WARN event=lost server="" cause=host_gone silent_for=1.8s unconfirmed_bytes=90`},
		{connection.Event{Kind: connection.EventDropped, Dropped: connection.Tally{Messages: 4}, Err: connection.ErrTooOld}, `WARN event=dropped server="" dropped=4 error="no connection for longer than messages may wait"`},
		{connection.Event{Kind: connection.EventCaughtUp, Subject: "s", Late: 7, Missed: 1}, `INFO event="caught up" server="" late=7 subject=s events_missed=1`},
		{connection.Event{Kind: connection.EventCloseDelayed, Unconfirmed: connection.Tally{Messages: 5}}, `WARN event="close delayed" server="" unconfirmed=5`},
		{connection.Event{Kind: connection.EventClosed, Unconfirmed: connection.Tally{Messages: 5}}, `WARN event=closed server="" unconfirmed=5`},
		{connection.Event{Kind: connection.EventClosed, Unconfirmed: connection.Tally{Messages: 5}, EndedInOrder: true}, `INFO event=closed server="" unconfirmed=5`},
		{connection.Event{Kind: connection.EventClosed}, `INFO event=closed server="" unconfirmed=0`},
		{connection.Event{Kind: connection.EventClosed, Err: &connection.GaveUpError{Last: refused}}, `ERROR event=closed server="" unconfirmed=0 error="no broker found for 0 ms (0 attempts); the last: connection refused; is a broker listening there?"`},
		{connection.Event{Kind: connection.EventClosed, Err: context.Canceled}, `INFO event=closed server="" unconfirmed=0 error="context canceled"`},
	} {
		out.Reset()
		log.Write(tc.event)
		if got := strings.TrimSpace(out.String()); got != "level="+tc.want+" client=publisher" {
			t.Errorf("%v:\n%s, want\n%s", tc.event, got, tc.want)
		}
	}
}

func TestUnconfirmedAcksAtTheEndAreNoLoss(t *testing.T) {
	var hub Hub
	hub.OnlyAcks.Store(true)
	q := hub.Add()
	hub.Emit(connection.Event{Kind: connection.EventClosed, Unconfirmed: connection.Tally{Messages: 6, Bytes: 787}})
	e, _, _ := hub.Take(q)
	level := NewLog(nil, "", "").level(e)
	if !e.OnlyAcks || e.String() != "closed" || level != slog.LevelInfo {
		t.Errorf("got %q at the level %v, OnlyAcks %v", e, level, e.OnlyAcks)
	}
}
