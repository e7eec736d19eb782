package move

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// leafCheckInterval is the time between two checks of a leaf connection that is busy with its queue.
	leafCheckInterval = 500 * time.Millisecond
	// storeWait is how long the cluster has to store a message that has just arrived.
	storeWait = time.Second
)

// maxLeafQueueWait ends awaitLeafQueue if a server drops the probes. A longer wait would not help: nats-server's mirror
// starts again after 20 s without a complete message.
const maxLeafQueueWait = time.Minute

// overLeaf returns the broker's API as the cluster reaches it.
func (m *mover) overLeaf() api {
	return api{conn: m.Cluster, name: "the broker, over the leaf connection", prefix: domainAPI(m.domain) + ".", timeout: m.Timeout}
}

// awaitLeafQueue waits while a message for the mirror may be on its way. It returns when the mirror has passed the
// sequence reached, the leaf connection has delivered all that the broker has queued so far, or that connection is lost.
//
// A client cannot see the bytes on the leaf connection. But the broker's answer to a request from the cluster follows
// the queued data, and the broker closes a connection that makes no progress.
func (m *mover) awaitLeafQueue(ctx context.Context, reached uint64) error {
	inbox := m.clusterInbox(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	probeCtx, endProbes := context.WithTimeout(ctx, maxLeafQueueWait)
	defer endProbes()
	for nextProbe := time.Now(); inbox != ""; {
		if !time.Now().Before(nextProbe) { // a reconnect may have lost the earlier ones
			nextProbe = time.Now().Add(max(m.Timeout, attemptTimeout))
			probes.Go(func() { // ends with probeCtx
				_, _ = m.Cluster.Request(probeCtx, m.overLeaf().prefix+"STREAM.INFO."+m.name, nil) // checkLeaf has shown that it is permitted
				endProbes()
			})
		}
		if !m.isLeafConnected(probeCtx, inbox) || probeCtx.Err() != nil {
			break
		}
		if _, err := m.broker.account(ctx); err != nil { // a stopped broker would seem connected
			return err
		}
		if mirror, err := m.cluster.stream(ctx, m.name); err != nil || mirror.State.LastSeq > reached {
			return err
		}
	}
	return ctx.Err()
}

// clusterInbox returns a subject that has a subscriber in the cluster and gets no answer: the reply subject of a
// finished request. It returns "" if the cluster does not answer.
func (m *mover) clusterInbox(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	answer, err := m.Cluster.Request(ctx, m.cluster.prefix+"INFO", nil)
	if err != nil {
		return ""
	}
	return answer.Subject
}

// isLeafConnected takes leafCheckInterval, unless ctx ends or the broker has no subscriber for the cluster's inbox.
func (m *mover) isLeafConnected(ctx context.Context, inbox string) bool {
	ctx, cancel := context.WithTimeout(ctx, leafCheckInterval)
	defer cancel()
	_, err := m.Broker.Request(ctx, inbox, nil)
	return errors.Is(err, context.DeadlineExceeded)
}
