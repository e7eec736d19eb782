package broker

import (
	"strconv"
	"testing"
	"time"
)

func TestLeafPortLogsEarlyClosesRarely(t *testing.T) {
	var closes earlyCloses
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	check := func(host string, after time.Duration, want bool) {
		t.Helper()
		got := closes.add(host, start.Add(after))
		if got != want {
			t.Errorf("%s after %v: logged %t, want %t", host, after, got, want)
		}
	}
	for n := range maxEarlyCloses {
		check(strconv.Itoa(n), 0, true)
		check(strconv.Itoa(n), time.Second, false)
	}
	check("one more", earlyClosePeriod-1, false)
	check("0", earlyClosePeriod, true)
}
