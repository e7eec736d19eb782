package liveness

import (
	"testing"
	"time"
)

const ms = time.Millisecond

func at(d time.Duration) time.Time { return epoch.Add(d) }

func TestFlowSilence(t *testing.T) {
	for _, c := range []struct {
		name           string
		reads          int
		gap, onlyPongs time.Duration
		want           time.Duration // 0 if the heartbeat is soon enough
	}{
		{"no message", 0, 0, 0, 0},
		{"one message", 1, 0, 0, 0},
		{"fast", 200, ms, 0, minSilence},
		{"four gaps", 200, 50 * ms, 0, 200 * ms},
		{"slow", 200, time.Second, 0, 0},
		{"only PONGs", 200, ms, 160 * ms, 160 * ms},
		{"only PONGs for long", 200, ms, maxSilence, 0},
	} {
		var f Flow
		now := epoch
		for range c.reads {
			now = now.Add(c.gap)
			f.Add(now)
		}
		got, ok := f.Silence(now.Add(c.onlyPongs))
		if ok != (c.want > 0) || ok && got.Round(ms) != c.want {
			t.Errorf("%s: got %v, %t, want %v", c.name, got, ok, c.want)
		}
	}
}

func TestDoubt(t *testing.T) {
	var none time.Time
	fast := Flow{Last: epoch, UsualGap: ms}
	for _, c := range []struct {
		name            string
		doubt           Doubt
		pingAt, doubtAt time.Time
		wasFlowing      bool
	}{
		{"idle", Doubt{Heard: epoch}, none, none, false},
		{"flowing", Doubt{Flow: fast, Heard: epoch}, at(minSilence), none, true},
		{"flow has ended", Doubt{Flow: fast, Heard: at(flowEnd)}, none, none, false},
		{"second is ahead", Doubt{Heard: epoch, AheadSince: at(ms)}, at(ms + aheadSilence), none, false},
		{"data after the second was ahead", Doubt{Heard: at(ms), AheadSince: epoch}, none, none, false},
		{"PING", Doubt{Flow: fast, Heard: epoch, Asked: at(20 * ms)}, none, at(50 * ms), true},
		{"data after the PING", Doubt{Heard: at(25 * ms), Asked: epoch}, none, at(55 * ms), false},
		{"long round trip", Doubt{Heard: epoch, Asked: epoch, MinRTT: 100 * ms}, none, at(400 * ms), false},
	} {
		pingAt, doubtAt, wasFlowing := c.doubt.PingAt(), c.doubt.At(DoubtWithSecond), c.doubt.WasFlowing()
		if !pingAt.Equal(c.pingAt) || !doubtAt.Equal(c.doubtAt) || wasFlowing != c.wasFlowing {
			t.Errorf("%s: got %v, %v, %t, want %v, %v, %t", c.name, pingAt, doubtAt, wasFlowing, c.pingAt, c.doubtAt, c.wasFlowing)
		}
	}
}

func TestFalseDoubts(t *testing.T) {
	for _, c := range []struct {
		doubts      int
		later, want time.Duration
	}{
		{0, time.Second, 300 * ms},
		{1, time.Second, 300 * ms},
		{2, time.Second, 600 * ms},
		{3, time.Second, 1200 * ms},
		{100, time.Second, 1200 * ms},
		{3, 61 * time.Second, 600 * ms},
		{100, 181 * time.Second, 300 * ms},
	} {
		var f FalseDoubts
		for range c.doubts {
			f.Add(epoch)
		}
		if got := f.Wait(at(c.later)); got != c.want {
			t.Errorf("%v after %d false doubts: got %v, want %v", c.later, c.doubts, got, c.want)
		}
	}
}
