package doctor

//vigil:pure

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"vigil/internal/moment"
)

// This file finds the ordered consumers that a reader has left behind. A pull consumer stays for 5 minutes after its program has ended.

// leftOverText is only a note, because a dead reader and one that has a new consumer look the same.
const leftOverText = "has no reader that asks for messages: its program has ended, is slow or is cut off, or has replaced it after an outage or restart"

// maxDeployOverlap is how long an old program may still read after its successor has started.
const maxDeployOverlap = 2 * time.Minute

func (c *Consumer) isEphemeralWithoutAcks() bool {
	return c.Config.Durable == "" && c.Config.AckPolicy == "none"
}

// isOrderedPull reports whether the consumer has the settings of nats.go's jetstream.OrderedConsumer.
func (c *Consumer) isOrderedPull() bool {
	return c.isEphemeralWithoutAcks() && c.Config.Deliver == "" && c.Config.IsInMemory
}

// isLeftOver reports whether this is an ordered consumer whose reader may have replaced it.
func (c reportedConsumer) isLeftOver(previous *Consumer) bool {
	if c.Config.Deliver != "" {
		return c.isEphemeralWithoutAcks() && c.Config.MaxDeliver == 1 && !c.Bound
	}
	return c.hasSuccessor && !c.hasProgressed(previous)
}

// markReplaced sets hasSuccessor of the ordered pull consumers that have messages but no requests. A slow reader has
// no requests either, so a newer consumer with the same filters is needed. Each replaces only one.
func markReplaced(consumers map[string]reportedConsumer) {
	starts, idle := make(map[string][]time.Time), make(map[string][]reportedConsumer) // by filters
	for _, c := range consumers {
		if !c.isOrderedPull() {
			continue
		}
		filters := strings.Join(slices.Sorted(slices.Values(c.filters())), " ")
		starts[filters] = append(starts[filters], c.Created)
		if c.Pending > 0 && c.Waiting == 0 {
			idle[filters] = append(idle[filters], c)
		}
	}
	earliestSuccessor := func(c reportedConsumer) time.Time {
		return moment.Max(c.Created, c.Delivered.Time.Add(-maxDeployOverlap))
	}
	for filters, candidates := range idle {
		slices.SortFunc(candidates, func(a, b reportedConsumer) int {
			return cmp.Or(earliestSuccessor(a).Compare(earliestSuccessor(b)), cmp.Compare(a.Name, b.Name))
		})
		slices.SortFunc(starts[filters], time.Time.Compare)
		for _, start := range starts[filters] {
			if len(candidates) > 0 && start.After(earliestSuccessor(candidates[0])) {
				candidates[0].hasSuccessor = true
				consumers[candidates[0].Name] = candidates[0]
				candidates = candidates[1:]
			}
		}
	}
}
