package broker

import (
	"testing"
	"time"
)

func TestDrainCheck(t *testing.T) {
	var c drainCheck
	start := time.Now()
	for _, step := range []struct {
		name                 string
		at, within           time.Duration // in seconds
		isUnanswered         bool
		hasDrained, mustPing bool
	}{
		{name: "another PING is on its way", at: 0, within: 1, isUnanswered: true},
		{name: "the first PING", at: 3, within: 4, mustPing: true},
		{name: "too young to show as unanswered", at: 3, within: 4},
		{name: "no PONG", at: 20, within: 21, isUnanswered: true},
		{name: "PONG", at: 30, within: 31, hasDrained: true},
		{name: "a silence that began after the PING", at: 30, within: 10, mustPing: true},
		{name: "its PONG", at: 33, within: 13, hasDrained: true},
	} {
		hasDrained, mustPing := c.check(start.Add(step.at*time.Second), step.within*time.Second, step.isUnanswered)
		if hasDrained != step.hasDrained || mustPing != step.mustPing {
			t.Errorf("%s: hasDrained %v, mustPing %v", step.name, hasDrained, mustPing)
		}
	}
}
