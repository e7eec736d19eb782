package publisher

import (
	"context"
	"time"
)

// This file runs the lookups that the tracker needs.

// startLookup starts a lookup if a message waits for one, and none is in progress. The caller holds mu.
func (c *receiverCheck) startLookup() {
	if c.isLookingUp || c.p.client.Err() != nil {
		return
	}
	subjects := c.tracker.nextLookup()
	if len(subjects) == 0 {
		return
	}
	filter := c.tracker.asked.widen(subjects, time.Now())
	prefix := c.tracker.asked.narrow(subjects)
	if prefix != "" { // no message waits for this lookup, because it may find the silent stream, too
		c.goroutines.Go(func() { c.lookUpFilter(prefix+">", func() { c.tracker.asked.prefixes[prefix] = true }) })
	}
	c.isLookingUp = true
	c.goroutines.Go(func() {
		if filter == "" {
			c.lookUpEach(subjects)
		} else {
			c.lookUpAll(filter)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.isLookingUp = false
		c.startLookup()
	})
}

func (c *receiverCheck) lookUpEach(subjects []string) {
	isUnrecorded, err := c.finder.find(subjects, c.needsLookup)
	if err == errLookupEnded {
		_ = c.p.client.Barrier(context.Background()) // waits for the next connection, or until the client closes
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.expireLookups()
	c.tracker.asked.add(isUnrecorded, err, now)
	c.tracker.lookupDone(isUnrecorded, now)
	c.wakeUp()
}

// lookUpAll starts the lookup of a wildcard subject, and waits only a moment for it: an unrelated stream may be silent.
// Until it has succeeded, lookUpEach does the work, and reports failures.
func (c *receiverCheck) lookUpAll(filter string) {
	ctx, cancel := context.WithTimeout(context.Background(), storeRetryWait)
	c.goroutines.Go(func() {
		defer cancel()
		c.lookUpFilter(filter, func() { c.tracker.asked.addFilter(filter) })
	})
	<-ctx.Done()
}

// lookUpFilter looks up a wildcard subject. After a success, it calls record with mu held.
func (c *receiverCheck) lookUpFilter(filter string, record func()) {
	if err := c.finder.findAll(filter); err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.expireLookups()
	record()
	c.tracker.lookupDone(nil, now)
	c.wakeUp()
}

// expireLookups removes the results that do not count any more. The caller holds mu.
func (c *receiverCheck) expireLookups() (now time.Time) {
	now = time.Now()
	c.tracker.asked.expire(c.p.client.Stats().Connections, now)
	return now
}

func (c *receiverCheck) needsLookup() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.tracker.nextLookup()) > 0
}

// requestSubjects requests the subjects of streams for the tracker.
func (c *receiverCheck) requestSubjects(ids []streamID) {
	for _, id := range ids {
		c.finder.lookup().refreshLater(id, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.tracker.markStreamsGone()
			c.wakeUp()
		})
	}
}
