package guard

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
)

const (
	// maxWatchSilence is the time within which nats.go itself replaces the lost consumer of a watch.
	maxWatchSilence = 20 * time.Second
	// firstWatchPause is the time after the first round of requests. It doubles after each one.
	firstWatchPause = 250 * time.Millisecond
)

// resumeWatches is called after a reconnect. A restart of the server ends the consumer of each watch,
// of each download from an object store, and of each subscription with nats.OrderedConsumer. nats.go
// replaces it only after 10 to 20 s without a heartbeat. resumeWatches makes it do that now.
//
// It waits until JetStream reports that the stream exists, and the consumer does not. Most errors of a
// replacement end the watch for good. And a replacement repeats the whole stream if the watch has
// received nothing yet.
func (g *guard) resumeWatches(c *transport.Conn) {
	subs, _ := natsprivate.Subscriptions(g.client.Conn(), natsprivate.Wait)
	open := make(map[*nats.Subscription]string) // the consumers from before the reconnect
	for _, sub := range subs {
		if name := natsprivate.OrderedConsumer(sub); name != "" {
			open[sub] = name
		}
	}
	end := time.Now().Add(maxWatchSilence)
	for pause := firstWatchPause; len(open) > 0; pause *= 2 {
		for sub, name := range open {
			if time.Now().After(end) || !g.isInUse(c) || g.watches.isDenied.Load() {
				return
			}
			if !sub.IsValid() || natsprivate.OrderedConsumer(sub) != name {
				delete(open, sub)
				continue
			}
			g.watches.begin(g.client.Conn(), name)
			_, err := sub.ConsumerInfo()
			if !errors.Is(err, nats.ErrTimeout) && !errors.Is(err, context.DeadlineExceeded) { // so no denial can follow
				g.watches.asked.Delete(name)
			}
			switch {
			case err == nil:
				delete(open, sub)
			case errors.Is(err, nats.ErrConsumerNotFound):
				// The next round checks the effect: a handler's next message can undo it.
				natsprivate.MissHeartbeats(sub, name)
			}
		}
		select {
		case <-c.Done():
			return
		case <-time.After(pause):
		}
	}
}

// watchRequests hides from the program that its login may not ask for a consumer. A watch does not
// need that permission. Only a handler that runs before the denial's turn can still see it in Conn.LastError.
type watchRequests struct {
	asked    sync.Map              // the consumers in requests without an answer; a slow handler can delay their denials
	isDenied atomic.Bool           // the guard asks no more
	earlier  atomic.Pointer[error] // the program's own Conn.LastError, which a denial overwrites
}

// begin is called before the request for a consumer.
func (w *watchRequests) begin(nc *nats.Conn, name string) {
	before := w.earlier.Load()
	if last := nc.LastError(); !w.isDenial(last) {
		w.earlier.CompareAndSwap(before, &last) // unless recordError has a later one
	}
	w.asked.Store(name, nil)
}

// isDenial reports whether err is the server's refusal of such a request.
func (w *watchRequests) isDenial(err error) (isOwn bool) {
	if errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), ".CONSUMER.INFO.") {
		for name := range w.asked.Range {
			isOwn = isOwn || strings.Contains(err.Error(), name.(string))
		}
	}
	return isOwn
}

// recordError returns isDenial. After a denial, Conn.LastError returns the program's own error again.
func (w *watchRequests) recordError(nc *nats.Conn, err error) (isOwn bool) {
	isOwn = w.isDenial(err)
	if isOwn {
		w.isDenied.Store(true)
		natsprivate.ReplaceError(nc, err, *w.earlier.Load())
	} else {
		w.earlier.Store(&err)
	}
	return isOwn
}
