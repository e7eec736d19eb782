package rig

import (
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// CheckStale checks that a client closed its connection because the broker was silent, and not before its bound. It
// returns the silence. integration/detection/twoseconds checks that it is not longer than promised.
func CheckStale(t *testing.T, who string, lost eventlog.Entry) time.Duration {
	t.Helper()
	beat := heartbeat.Default()
	silence := lost.Loss.Evidence.Silence
	// If TCP repeats a PING without success, the time counts from that PING. It can be older than the last read.
	early := silence < beat.Bound() && lost.Loss.TCP.Backoff == 0
	if !lost.Loss.Cause.Stale() || early {
		t.Errorf("%s: closed after %v of silence, the bound is %v: %v; %+v", who, silence, beat.Bound(), lost.Loss, lost.Loss.Evidence)
	}
	return silence
}

// CheckNoFalseAlarm checks that no connection was closed for its silence. nats-server may close one that
// reads too slowly.
func CheckNoFalseAlarm(t *testing.T, l *Listener) {
	t.Helper()
	for _, lost := range l.Events.All(subscriber.EventLost) {
		if lost.Loss.Cause.Stale() {
			t.Errorf("closed while messages came: %v; %+v", lost.Event, lost.Loss.TCP)
		}
	}
}

// CheckCause checks why a connection was lost, where the platform can tell.
func CheckCause(t *testing.T, who string, e eventlog.Entry, want ...subscriber.Cause) {
	t.Helper()
	if runtime.GOOS != "linux" {
		want = append(want, subscriber.CauseStale)
	}
	if !slices.Contains(want, e.Loss.Cause) {
		t.Errorf("%s: the cause is %q, want %v; evidence %+v, %+v", who, e.Loss.Cause, want, e.Loss.Evidence, e.Loss.TCP)
	}
}

// CausesOfVanishing returns the cause that a client without traffic reports. The kernel of a proxy still acknowledges
// data for a host that is gone.
func CausesOfVanishing(mode fault.Mode) subscriber.Cause {
	if mode == fault.PacketsDropped {
		return subscriber.CauseHostGone
	}
	return subscriber.CauseFrozen
}

// CausesOfFullSocket are the causes that a publisher at full speed reports when packets are dropped. The broker may
// have closed its TCP window before it vanished, because it read too slowly.
var CausesOfFullSocket = []subscriber.Cause{subscriber.CauseHostGone, subscriber.CauseNotReading}

// CheckOrder checks that no number arrived twice or after a higher one.
func CheckOrder(t *testing.T, who string, got *Numbers) {
	t.Helper()
	list := got.List(t)
	for k := 1; k < len(list); k++ {
		if list[k] <= list[k-1] {
			t.Errorf("%s received %d after %d", who, list[k], list[k-1])
			return
		}
	}
}

// CheckMissed checks that all missed numbers of a feed were published within the deaf windows that the client reported.
// It returns how many were missed. The feed must have finished.
func CheckMissed(t *testing.T, who string, got *Numbers, f *Feed, l *Listener) (missed int) {
	t.Helper()
	times := make(map[int]int)
	for _, n := range got.List(t) {
		times[n]++
	}
	if len(times) == 0 {
		t.Errorf("%s received nothing", who)
		return 0
	}
	return checkTimes(t, who, f, slices.Min(slices.Collect(maps.Keys(times))), times, l)
}

// checkTimes checks how often each number of the feed was received: once, or not at all within a deaf window of one of
// the listeners. It returns how many were missed.
func checkTimes(t *testing.T, who string, f *Feed, first int, times map[int]int, listeners ...*Listener) (missed int) {
	t.Helper()
	next := time.Now() // when the next received number was published: a missed one was lost before that
	for n := f.Next() - 1; n >= first; n-- {
		switch times[n] {
		case 0:
			missed++
			if !deaf(f.At[n], next, listeners...) {
				t.Errorf("%s missed number %d, published %s, outside the deaf windows:\n%s",
					who, n, f.At[n].Format("15:04:05.000"), &listeners[0].Events)
				return missed
			}
		case 1:
			next = f.At[n]
		default:
			t.Errorf("%s received number %d %d times", who, n, times[n])
			return missed
		}
	}
	return missed
}

// deaf reports whether one of the listeners has reported a deaf window that overlaps these times.
func deaf(from, to time.Time, listeners ...*Listener) bool {
	for _, l := range listeners {
		for _, e := range l.Events.All(subscriber.EventResumed) {
			if to.After(e.DeafFrom) && from.Before(e.DeafTo) {
				return true
			}
		}
	}
	return false
}

// CheckShared checks that the members of a queue group together received each number of the feed once, or not at all
// within a deaf window of one of them. It returns how many were missed. The feed must have finished.
func CheckShared(t *testing.T, f *Feed, since int, members []*Numbers, listeners ...*Listener) (missed int) {
	t.Helper()
	times := make(map[int]int)
	for _, m := range members {
		for _, n := range m.List(t) {
			times[n]++
		}
	}
	return checkTimes(t, "the queue group", f, since, times, listeners...)
}
