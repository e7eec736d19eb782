package broker

import (
	"bytes"
	"encoding/json"
	"strconv"

	"vigil/internal/wire"
)

// overlapCheck finds subjects that streams on both sides store. Each message to such a subject is stored and
// acknowledged twice. The check runs for each connection, because a cluster without a leader cannot answer.
type overlapCheck struct {
	inbox []byte                   // the start of the reply subjects
	asked map[string]storedSubject // by reply subject; the requests without an answer
}

// storedSubject is a subject of a local stream.
type storedSubject struct{ stream, subject string }

// checkOverlap asks the hub's JetStream which of its streams have the subjects of local streams. If that is
// not possible, checkOverlap reports the subjects that the hub subscribes to.
func (lc *leafConn) checkOverlap() {
	inbox := "_INBOX." + lc.broker.info.ServerID + "."
	api := []byte("$JS." + lc.info.Domain + ".API.STREAM.NAMES")
	canAsk := lc.info.Domain != "" && lc.exports.Allows(api) && lc.imports.Allows([]byte(inbox+"0"))
	lc.overlap = overlapCheck{[]byte(inbox), make(map[string]storedSubject)}
	for i, s := range lc.storedSubjects() {
		if !canAsk {
			if lc.subs.Get([]byte(s.subject)) != nil { // only the read loop changes subs
				lc.warnOfOverlap("the hub subscribes to a subject of a stream: if a stream there has it, messages are stored twice", s)
			}
			continue
		}
		reply := inbox + strconv.Itoa(i)
		lc.overlap.asked[reply] = s
		lc.announceInbox(reply, 1)
		request, _ := json.Marshal(map[string]string{"subject": s.subject}) // cannot fail with this type
		lc.publish.deliverToLeafConn(lc, &wire.Op{
			Reply: []byte(reply), SizeText: strconv.AppendInt(nil, int64(len(request)), 10), Content: append(request, "\r\n"...),
		}, api, nil)
	}
}

// storedSubjects returns the subjects of the account's streams that may cross the connection.
func (lc *leafConn) storedSubjects() (list []storedSubject) {
	lc.routes.mu.RLock()
	defer lc.routes.mu.RUnlock()
	lc.routes.router.Each(func(s *subscription) {
		if stream := streamOf(s); stream != "" && (lc.imports.AllowsSome(s.Subject()) || lc.exports.AllowsSome(s.Subject())) {
			list = append(list, storedSubject{stream, s.Subject()})
		}
	})
	return list
}

func (lc *leafConn) announceInbox(reply string, n int) {
	lc.routes.mu.Lock()
	defer lc.routes.mu.Unlock()
	lc.announce(interest{subject: reply}, n)
	lc.sendChanges()
}

// handleOverlapAnswer reports whether a message is an answer for checkOverlap, and then handles it.
func (lc *leafConn) handleOverlapAnswer(op *wire.Op) bool {
	if len(lc.overlap.asked) == 0 || !bytes.HasPrefix(op.SID, lc.overlap.inbox) {
		return false
	}
	reply := string(op.SID)
	s, ok := lc.overlap.asked[reply]
	if !ok {
		return false
	}
	delete(lc.overlap.asked, reply)
	lc.announceInbox(reply, -1)
	var answer struct{ Streams []string }
	if json.Unmarshal(op.Payload(), &answer) == nil && len(answer.Streams) > 0 { // an account without JetStream has none
		lc.warnOfOverlap("a subject is stored on both sides: its messages are stored and acknowledged twice", s, "hub_streams", answer.Streams)
	}
	return true
}

func (lc *leafConn) warnOfOverlap(text string, s storedSubject, attrs ...any) {
	lc.broker.log.Warn(text, append(append(lc.logAttrs(), "stream", s.stream, "subject", s.subject), attrs...)...)
}
