package broker

import (
	"bytes"
	"encoding/json"
	"strconv"

	"vigil/broker/internal/delivery"
	"vigil/internal/protocol/wire"
)

// overlapCheck finds subjects that streams on both sides store. Each message to such a subject is stored and
// acknowledged twice. The check runs for each connection, because a cluster without a leader cannot answer.
type overlapCheck struct {
	inbox []byte                            // the start of the reply subjects
	asked map[string]delivery.StoredSubject // by reply subject; the requests without an answer
}

// checkOverlap asks the hub's JetStream which of its streams have the subjects of local streams. If that is
// not possible, checkOverlap reports the subjects that the hub subscribes to.
func (lc *leafConn) checkOverlap() {
	inbox := "_INBOX." + lc.leaves.info.ServerID + "."
	api := []byte("$JS." + lc.info.Domain + ".API.STREAM.NAMES")
	canAsk := lc.info.Domain != "" && lc.Exports.Allows(api) && lc.Imports.Allows([]byte(inbox+"0"))
	lc.overlap = overlapCheck{[]byte(inbox), make(map[string]delivery.StoredSubject)}
	for i, s := range lc.peer.StoredSubjects() {
		if !canAsk {
			if lc.peer.IsSubscribedTo(s.Subject) {
				lc.warnOfOverlap("the hub subscribes to a subject of a stream: if a stream there has it, messages are stored twice", s)
			}
			continue
		}
		reply := inbox + strconv.Itoa(i)
		lc.overlap.asked[reply] = s
		request, _ := json.Marshal(map[string]string{"subject": s.Subject}) // cannot fail with this type
		lc.peer.Request(api, reply, request)
	}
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
	lc.peer.EndRequest(reply)
	var answer struct{ Streams []string }
	if json.Unmarshal(op.Payload(), &answer) == nil && len(answer.Streams) > 0 { // an account without JetStream has none
		lc.warnOfOverlap("a subject is stored on both sides: its messages are stored and acknowledged twice", s, "hub_streams", answer.Streams)
	}
	return true
}

func (lc *leafConn) warnOfOverlap(text string, s delivery.StoredSubject, attrs ...any) {
	lc.leaves.log.Warn(text, append(append(lc.logAttrs(), "stream", s.Stream, "subject", s.Subject), attrs...)...)
}
