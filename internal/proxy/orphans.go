package proxy

import (
	"sync"
	"time"

	"vigil/internal/failover/readers"
)

// maxOrphans keeps a client that reconnects without end from filling the memory.
const maxOrphans = 1 << 15

// orphans has the readers of clients that must reconnect. After a reconnect, nats.js sends no pull request to a consumer
// that is gone. So only the SUB for the same inbox shows that its reader still waits.
type orphans struct {
	mu      sync.Mutex
	byInbox map[string]*orphan // guarded by mu
}

type orphan struct {
	reader    *readers.Waiting
	client    identity
	awaitedAt time.Time // when its client was last known to be absent
}

func (o *orphans) add(waiting []*readers.Waiting, client identity, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range waiting {
		if o.byInbox == nil {
			o.byInbox = make(map[string]*orphan)
		}
		if len(o.byInbox) < maxOrphans {
			o.byInbox[w.Inbox()] = &orphan{w, client, now}
		}
	}
}

// take is called for each SUB. It returns the client's reader with that inbox, or nil.
func (o *orphans) take(subject []byte, client identity) *readers.Waiting {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := o.byInbox[string(subject)]
	if found == nil || found.client != client {
		return nil
	}
	delete(o.byInbox, string(subject))
	return found.reader
}

// forget removes the readers whose client has not subscribed soon after its return, or has not returned.
func (o *orphans) forget(absent absentees, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for inbox, orphan := range o.byInbox {
		switch {
		case absent.has(orphan.client):
			orphan.awaitedAt = now
		case now.Sub(orphan.awaitedAt) > forgetAfter:
			delete(o.byInbox, inbox)
		}
	}
}
