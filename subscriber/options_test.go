package subscriber

import (
	"errors"
	"strings"
	"testing"
)

// Redundant is refused with Queue and with Replay, in either order, and the error has the reason.
func TestRedundantExcludesQueueAndReplay(t *testing.T) {
	for reason, other := range map[string]Option{
		"Redundant and Queue exclude each other: a message goes to only one member": Queue("workers"),
		"Redundant and Replay exclude each other: Replay gets missed messages":      Replay(),
	} {
		for _, opts := range [][]Option{{Redundant(), other}, {other, Redundant()}} {
			_, err := optionsOf(Config{}.withDefaults(), false, opts)
			if !errors.Is(err, ErrBadOption) || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want ErrBadOption with %q", err, reason)
			}
		}
	}
}
