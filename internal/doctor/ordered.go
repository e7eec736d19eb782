package doctor

//vigil:pure

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"vigil/internal/base/moment"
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
	return c.isEphemeralWithoutAcks() && c.Config.DeliverSubject == "" && c.Config.Memory
}

// isLeftOver reports whether this is an ordered consumer whose reader may have replaced it.
func (c reportedConsumer) isLeftOver(previous *Consumer) bool {
	if c.Config.DeliverSubject != "" {
		return c.isEphemeralWithoutAcks() && c.Config.MaxDeliver == 1 && !c.Bound
	}
	return c.hasSuccessor && !c.hasProgressed(previous)
}

// markReplaced sets hasSuccessor of the ordered pull consumers that have messages, but no requests and no connected reader.
// A reader that has died looks the same, so a newer consumer with the same filters is needed. Each replaces only one.
func (d *diagnosis) markReplaced(consumers map[string]reportedConsumer) map[string]reportedConsumer {
	ordered := slices.DeleteFunc(slices.Collect(maps.Values(consumers)), func(c reportedConsumer) bool { return !c.isOrderedPull() })
	slices.SortFunc(ordered, func(a, b reportedConsumer) int {
		return cmp.Or(cmp.Compare(a.readerID(), b.readerID()), a.Created.Compare(b.Created))
	})
	starts, idle := make(map[string][]time.Time), make(map[string][]reportedConsumer) // by filters
	for i, c := range ordered {
		filters := strings.Join(slices.Sorted(slices.Values(c.filters())), " ")
		starts[filters] = append(starts[filters], c.Created)
		if c.Pending > 0 && c.Waiting == 0 && !d.hasConnectedReader(c, ordered[i+1:]) {
			idle[filters] = append(idle[filters], c)
		}
	}
	earliestSuccessor := func(c reportedConsumer) time.Time {
		run := max(c.Delivered.Active.Sub(c.Created), 0)
		// Programs that start together do not replace each other.
		return moment.Max(c.Created.Add(run/10), c.Delivered.Active.Add(-maxDeployOverlap))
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
	return consumers
}

// nats.go gives an ID to each inbox and each ordered reader. The IDs of one process begin with the same
// processIDLength characters, and grow.
const processIDLength = 12

// readerID returns the name without its serial number, which grows when the reader replaces its consumer.
func (c *Consumer) readerID() string {
	id, _, _ := strings.Cut(c.Name, "_")
	return id
}

// openInbox is an inbox of an open connection.
type openInbox struct {
	id        string
	connected time.Time
}

// openInboxes returns the inboxes sorted by their IDs. The result is not nil.
func (s *Snapshot) openInboxes() []openInbox {
	inboxes := []openInbox{}
	for _, server := range s.Servers {
		for i := range server.Clients {
			c := &server.Clients[i]
			for _, sub := range c.Subs {
				inbox := strings.TrimSuffix(sub.Subject, ".*") // the inbox for replies has a wildcard
				if id := inbox[strings.LastIndexByte(inbox, '.')+1:]; c.Stop == nil && len(id) > processIDLength {
					inboxes = append(inboxes, openInbox{id, c.Start})
				}
			}
		}
	}
	slices.SortFunc(inboxes, func(a, b openInbox) int { return cmp.Compare(a.id, b.id) })
	return inboxes
}

// hasConnectedReader reports whether the process that has created c is still connected. Its reader is then slow, hangs or is
// cut off. If that process has a later reader, c needs its own inbox. later are the ordered consumers that follow c by readerID.
func (d *diagnosis) hasConnectedReader(c reportedConsumer, later []reportedConsumer) bool {
	if d.inboxes == nil {
		d.inboxes = d.current.openInboxes()
	}
	process := c.Name[:min(len(c.Name), processIDLength)]
	inboxFrom := func(id string) (in openInbox, isOfProcess bool) {
		i, _ := slices.BinarySearchFunc(d.inboxes, id, func(in openInbox, id string) int { return cmp.Compare(in.id, id) })
		if i == len(d.inboxes) {
			return in, false
		}
		return d.inboxes[i], d.inboxes[i].id[:processIDLength] == process
	}
	if len(later) == 0 || !strings.HasPrefix(later[0].Name, process) {
		_, isConnected := inboxFrom(process)
		return isConnected
	}
	next, isOfProcess := inboxFrom(c.readerID())
	return isOfProcess && next.id < later[0].readerID() && !next.connected.After(c.Created)
}
