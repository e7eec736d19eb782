package faultproxy

import (
	"strings"
	"testing"
	"time"
)

// start is the time at which the tests of a dataQueue begin.
var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// at returns the time ms milliseconds after start.
func at(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }

// drained reads from a dataQueue until it has no more data to send. It returns the data and the next step.
func drained(q *dataQueue, now time.Time, l flow) (all string, do step, wait time.Duration) {
	for {
		do, data, wait := q.next(now, l)
		if do != stepSend {
			return all, do, wait
		}
		all += string(data)
	}
}

func want(t *testing.T, why string, q *dataQueue, ms int, l flow, bytes string, do step, wait time.Duration) {
	t.Helper()
	got, did, waited := drained(q, at(ms), l)
	if got != bytes || did != do || waited != wait {
		t.Errorf("%s: passed %q, then %v, wait %v; want %q, then %v, wait %v", why, got, did, waited, bytes, do, wait)
	}
}

func TestQueuePassesInOrder(t *testing.T) {
	var q dataQueue
	open := activeFaults{}.flow(ToBroker)
	want(t, "empty", &q, 0, open, "", stepWait, 0)
	q.put(at(0), []byte("ab"), 0)
	q.put(at(0), []byte("cd"), 0)
	if room := q.space(open); room != queueLimit-4 {
		t.Errorf("room for %d bytes", room)
	}
	want(t, "two segments", &q, 0, open, "abcd", stepWait, 0)
	q.put(at(0), []byte("e"), 0)
	q.ended = true
	want(t, "the end follows the data", &q, 0, open, "e", stepEnd, 0)
}

func TestQueueHolds(t *testing.T) {
	var q dataQueue
	q.put(at(0), []byte("ab"), 0)
	q.ended = true
	for _, c := range []activeFaults{{frozen: true}, {blackHole: ToBroker}, {blackHole: Both}} {
		want(t, "held", &q, 0, c.flow(ToBroker), "", stepWait, 0)
	}
	want(t, "the other way", &q, 0, activeFaults{blackHole: FromBroker}.flow(ToBroker), "ab", stepEnd, 0)
}

func TestQueueDelays(t *testing.T) {
	var q dataQueue
	open := activeFaults{}.flow(ToBroker)
	q.put(at(0), []byte("ab"), 10*time.Millisecond)
	q.put(at(4), []byte("cd"), 10*time.Millisecond)
	q.put(at(5), []byte("ef"), 0) // without delay, but it must not overtake
	want(t, "too early", &q, 9, open, "", stepWait, time.Millisecond)
	want(t, "the first is due", &q, 10, open, "ab", stepWait, 4*time.Millisecond)
	want(t, "all are due", &q, 14, open, "cdef", stepWait, 0)
}

func TestQueueKeepsItsRate(t *testing.T) {
	var q dataQueue
	l := activeFaults{rate: 1000}.flow(FromBroker)
	q.put(at(0), []byte(strings.Repeat("x", 25)), 0)
	want(t, "10 ms of bytes", &q, 0, l, strings.Repeat("x", 10), stepWait, 10*time.Millisecond)
	want(t, "not before the 10 ms are over", &q, 9, l, "", stepWait, time.Millisecond)
	want(t, "the next", &q, 10, l, strings.Repeat("x", 10), stepWait, 10*time.Millisecond)
	want(t, "the rest", &q, 20, l, strings.Repeat("x", 5), stepWait, 0)
	q.put(at(20), []byte("x"), 0)
	want(t, "the bytes before it use the rate", &q, 20, l, "", stepWait, 5*time.Millisecond)
}

func TestQueueIsCut(t *testing.T) {
	var q dataQueue
	open := activeFaults{}.flow(FromBroker)
	q.put(at(0), []byte("abcdef"), 0)
	q.cut(4)
	want(t, "exactly 4 bytes", &q, 0, open, "abcd", stepCut, 0)
	q = dataQueue{}
	q.cut(0)
	want(t, "at once", &q, 0, open, "", stepCut, 0)
}

func TestConditionsAddUp(t *testing.T) {
	all := activeFaults{blackHole: ToBroker, delay: time.Second, rate: 10}
	own := activeFaults{blackHole: FromBroker, delay: time.Second, rate: 5, frozen: true, readRate: 3}
	if got, want := all.combine(own), (activeFaults{frozen: true, blackHole: Both, delay: 2 * time.Second, rate: 5, readRate: 3}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if l := all.combine(own).flow(FromBroker); l.rate != 3 || l.limit != slowLimit || !l.held {
		t.Errorf("a slow reader's lane is %+v", l)
	}
	if l := all.combine(own).flow(ToBroker); l.rate != 5 || l.limit != queueLimit {
		t.Errorf("the other lane is %+v", l)
	}
}
