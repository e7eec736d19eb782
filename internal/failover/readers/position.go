package readers

//vigil:pure

import (
	"fmt"
	"time"

	"vigil/internal/protocol/jsapi"
)

// A replacement starts after the reader's last sequence, also in a stream that was created again. Nothing on the connection
// shows that. So the guard asks for the stream of a replacement that has found no message. That is a "look".

const (
	// lookPause is the time until the first look, and between those at a stream that is too short.
	lookPause = 15 * time.Second
	// Without an answer, the pause doubles up to maxLookPause.
	maxLookPause = 5 * time.Minute
	// maxLooks limits the looks of one round.
	maxLooks = 8
)

// position is the start of a replacement, until the stream is known to have reached it.
type position struct {
	stream    streamID
	consumer  *jsapi.Consumer // at its creation
	createdAt time.Time
	// subject is where the reader waits. It is empty while a pull consumer has had at most one request: the Fetch of an
	// ordered consumer replaces it for each call, also if it is healthy.
	subject string

	lookAt   time.Time
	pause    time.Duration
	obstacle error // from the latest look
	alarm    alarm
}

func (t *Tracker) addPosition(stream streamID, c *jsapi.Consumer, now time.Time) {
	hasMessages := c.NumPending > 0 || c.Delivered.Consumer > 0
	if t.IsProxy || hasMessages || c.Config.StartSeq <= 1 || len(t.positions) >= maxReaders {
		return
	}
	t.positions[stream.subject(deleteVerb, c.Name)] = &position{
		stream: stream, consumer: c, createdAt: now, subject: c.Config.DeliverSubject,
		lookAt: now.Add(lookPause), pause: lookPause,
	}
}

func (t *Tracker) judgePositions(facts Facts, now time.Time) {
	asked := make(map[streamID]bool)
	for key, p := range t.positions {
		pulls := t.pulls[p.stream.subject(pullVerb, p.consumer.Name)]
		isUnread := p.subject == "" && pulls == nil && now.Sub(p.createdAt) > maxPause
		if isUnread || facts.Unsubscribed[p.subject] {
			delete(t.positions, key)
			continue
		}
		t.judge(&p.alarm, p.stream, p.obstacle)
		if p.subject == "" && pulls != nil && pulls.isInboxReused {
			p.subject = pulls.inbox
			continue // the next round has the facts about it
		}
		isDue := p.subject != "" && !now.Before(p.lookAt) && !facts.WorksSince.IsZero()
		if !isDue || !asked[p.stream] && len(asked) == maxLooks {
			continue
		}
		if !asked[p.stream] {
			asked[p.stream] = true
			t.act(AskForStream, p.stream.subject(streamInfoVerb, ""))
		}
		p.pause = min(2*p.pause, maxLookPause)
		p.lookAt = now.Add(p.pause)
	}
}

// HandleStream gets the answer for an AskForStream with this subject, which Tick has returned at askedAt.
func (t *Tracker) HandleStream(subject string, answer []byte, askedAt, now time.Time) {
	var stream jsapi.Stream
	if jsapi.IsLeaderless(answer) || jsapi.Decode(answer, &stream) != nil {
		return
	}
	for key, p := range t.positions {
		switch {
		case p.stream.subject(streamInfoVerb, "") != subject || p.createdAt.After(askedAt):
		case !p.consumer.SeemsAheadOf(&stream):
			delete(t.positions, key)
		case askedAt.Sub(p.createdAt) >= lookPause: // before that, the stream's leader may only be late
			p.obstacle = fmt.Errorf("a watch or an ordered consumer waits for sequence %d, but the stream ends at %d: it was "+
				"created again, or has lost messages; start the reader again", p.consumer.Config.StartSeq, stream.State.LastSeq)
			p.pause, p.lookAt = lookPause, now.Add(lookPause)
		}
	}
}
