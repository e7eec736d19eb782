package publisher

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
	"time"

	"vigil/internal/jsapi"
)

// movedWait is how long a moved stream keeps its subjects if the publisher cannot ask the cluster for them. The messages of
// the switch are sent again in that time, and the cluster's acks then show its subjects.
const movedWait = jsapi.ElectionTimeout

// subjectsInMove returns the subjects that need an ack although the stream has given them up for vigil move. During the
// switch, no stream has them. They count until the cluster's stream is known, or a plain subscriber would count as their receiver.
func (l streamLookup) subjectsInMove(ctx context.Context, id streamID, config *jsapi.StreamConfig) []string {
	var before jsapi.StreamConfig
	if err := json.Unmarshal([]byte(config.Metadata[jsapi.MoveConfigKey]), &before); err != nil {
		return config.Subjects
	}
	sealedFor := l.p.streams.moved.add(id, config.Sealed, time.Now())
	if !config.Sealed {
		return append(before.Subjects, config.Subjects...) // a user who undoes the move may leave the metadata
	}
	successor := streamID{jsapi.Domain(config.Metadata[jsapi.MoveDomainKey]), id.name}
	after, err := l.config(ctx, successor)
	cannotAsk := err == jsapi.ErrAway || isForbidden(err)
	switch {
	case err == nil && after.Mirror == nil: // a server that lags still shows the mirror
		l.p.streams.setListed(successor, after.Subjects)
		return nil
	case cannotAsk && sealedFor >= movedWait && !l.p.streams.hasMaxAcked(successor):
		return nil
	}
	return before.Subjects
}

// movedStreams has the streams that have given up their subjects in a move. The zero value is ready to use.
type movedStreams struct {
	mu       sync.Mutex
	sealedAt map[streamID]time.Time // guarded by mu; when the seal was first seen, or zero
}

// add records a stream, and returns for how long it has been seen sealed.
func (m *movedStreams) add(id streamID, isSealed bool, now time.Time) (sealedFor time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sealedAt == nil {
		m.sealedAt = make(map[streamID]time.Time)
	}
	if !isSealed {
		m.sealedAt[id] = time.Time{}
		return 0
	}
	m.sealedAt[id] = cmp.Or(m.sealedAt[id], now)
	return now.Sub(m.sealedAt[id])
}

func (m *movedStreams) has(id streamID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, found := m.sealedAt[id]
	return found
}
