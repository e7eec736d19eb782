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
	if !config.Sealed {
		return append(before.Subjects, config.Subjects...) // a user who undoes the move may leave the metadata
	}
	knownFor := l.p.streams.moved.add(id, time.Now())
	successor := streamID{jsapi.Domain(config.Metadata[jsapi.MoveDomainKey]), id.name}
	after, err := l.config(ctx, successor)
	cannotAsk := err == jsapi.ErrAway || isForbidden(err)
	switch {
	case err == nil && after.Mirror == nil: // a server that lags still shows the mirror
		l.p.streams.setListed(successor, after.Subjects)
		return nil
	case cannotAsk && knownFor >= movedWait:
		return nil
	}
	return before.Subjects
}

// movedStreams has the streams of which a move has left only a sealed copy. The zero value is ready to use.
type movedStreams struct {
	mu     sync.Mutex
	seenAt map[streamID]time.Time // guarded by mu
}

// add records a stream, and returns the time since the first call for it.
func (m *movedStreams) add(id streamID, now time.Time) (knownFor time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seenAt == nil {
		m.seenAt = make(map[streamID]time.Time)
	}
	m.seenAt[id] = cmp.Or(m.seenAt[id], now)
	return now.Sub(m.seenAt[id])
}

func (m *movedStreams) has(id streamID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.seenAt[id].IsZero()
}
