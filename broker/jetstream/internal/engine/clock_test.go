package engine

import (
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

// A machine starts with a clock that is a year ahead. When the clock is corrected, messages still
// expire, and message IDs are forgotten after their window.
func TestClockWasAhead(t *testing.T) {
	r := newTestEngine(t)
	const year = int64(365 * 24 * time.Hour)
	r.engine.setClockOffset(58 * year) // since 1970
	r.api("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"storage":"memory","max_age":60000000000,"duplicate_window":20000000000}`)
	publish := func() string {
		const header = "NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"
		r.engine.Handle(&wire.Op{Kind: wire.HMsg, SID: []byte("1:S"), Subject: []byte("s.a"), Reply: []byte("ack"), Content: []byte(header + "\r\n"), HeaderLen: len(header)})
		return strings.Join(r.run(), "")
	}
	expect := func(messages uint64) {
		t.Helper()
		if n := r.engine.streams["S"].stored.State().Messages; n != messages {
			t.Errorf("%d messages, want %d", n, messages)
		}
	}
	publish()
	r.engine.setClockOffset(57 * year)
	if got := publish(); !strings.Contains(got, "duplicate") {
		t.Errorf("the same ID within its window: %s", got)
	}
	r.advance(30 * time.Second)
	if got := publish(); strings.Contains(got, "duplicate") {
		t.Errorf("the same ID after its window: %s", got)
	}
	r.advance(29 * time.Second)
	expect(2)
	r.advance(2 * time.Second)
	expect(1)
	r.advance(30 * time.Second)
	expect(0)
}

// Timers do not depend on the wall clock.
func TestClockSetWhileWaiting(t *testing.T) {
	r := newTestEngine(t)
	r.consumer(`"ack_policy":"explicit","ack_wait":10000000000`)
	r.publish("x")
	r.pull("in", "5")
	r.engine.setClockOffset(-int64(365 * 24 * time.Hour))
	if got := r.advance(9 * time.Second); len(got) > 0 {
		t.Errorf("before ack_wait: %v", got)
	}
	if got := r.advance(2 * time.Second); !slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, "in: x") }) {
		t.Errorf("after ack_wait: %v", got)
	}
}
