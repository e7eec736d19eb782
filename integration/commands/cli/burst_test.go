//go:build slow

package cli_test

import (
	"strconv"
	"strings"
	"testing"

	"vigil/broker/brokertest"
)

// The burst has more messages than a subscriber's queue holds by default.
func TestSubQueuesABurst(t *testing.T) {
	t.Parallel()
	const messages = 150_000
	b := brokertest.Start(t)
	count := strconv.Itoa(messages)
	sub := start(t, nil, "", "sub", "burst", "-s", b.URL(), "--count", count)
	b.AwaitSubscribers(t, "burst", 1)
	func() {
		sub.stdout.mu.Lock() // blocks the output
		defer sub.stdout.mu.Unlock()
		start(t, nil, "", "pub", "burst", "x", "-s", b.URL(), "--count", count).wantStatus(t, 0)
	}()
	sub.wantStatus(t, 0)
	if got := strings.Count(sub.stdout.String(), "\n"); got != messages {
		t.Errorf("printed %d messages, want %d", got, messages)
	}
}
