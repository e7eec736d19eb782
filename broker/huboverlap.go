package broker

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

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
func (h *hub) checkOverlap() {
	inbox := "_INBOX." + h.broker.info.ServerID + "."
	api := []byte("$JS." + h.info.Domain + ".API.STREAM.NAMES")
	canAsk := h.info.Domain != "" && h.exports.allows(api) && h.imports.allows([]byte(inbox+"0"))
	h.overlap = overlapCheck{[]byte(inbox), make(map[string]storedSubject)}
	for i, s := range h.storedSubjects() {
		if !canAsk {
			if h.subs.get([]byte(s.subject)) != nil { // only this goroutine changes subs
				h.warnOfOverlap("the hub subscribes to a subject of a stream: if a stream there has it, messages are stored twice", s)
			}
			continue
		}
		reply := inbox + strconv.Itoa(i)
		h.overlap.asked[reply] = s
		h.announceInbox(reply, 1)
		request, _ := json.Marshal(map[string]string{"subject": s.subject}) // cannot fail with this type
		h.publish.deliverToHub(h, &wire.Op{
			Reply: []byte(reply), SizeText: strconv.AppendInt(nil, int64(len(request)), 10), Content: append(request, "\r\n"...),
		}, api, nil)
	}
}

// storedSubjects returns the subjects of the account's streams that may cross the connection.
func (h *hub) storedSubjects() (list []storedSubject) {
	h.routes.mu.RLock()
	defer h.routes.mu.RUnlock()
	h.routes.router.each(func(s *subscription) {
		_, stream, ofStream := strings.Cut(s.sid(), ":") // see service.Account.Send
		if s.owner.participant && ofStream && (h.imports.allowsSome(s.subject()) || h.exports.allowsSome(s.subject())) {
			list = append(list, storedSubject{stream, s.subject()})
		}
	})
	return list
}

func (h *hub) announceInbox(reply string, n int) {
	h.routes.mu.Lock()
	defer h.routes.mu.Unlock()
	h.announce(interest{subject: reply}, n)
	h.sendChanges()
}

// handleOverlapAnswer reports whether a message is an answer for checkOverlap, and then handles it.
func (h *hub) handleOverlapAnswer(op *wire.Op) bool {
	if len(h.overlap.asked) == 0 || !bytes.HasPrefix(op.SID, h.overlap.inbox) {
		return false
	}
	reply := string(op.SID)
	s, ok := h.overlap.asked[reply]
	if !ok {
		return false
	}
	delete(h.overlap.asked, reply)
	h.announceInbox(reply, -1)
	var answer struct{ Streams []string }
	if json.Unmarshal(op.Payload(), &answer) == nil && len(answer.Streams) > 0 { // an account without JetStream has none
		h.warnOfOverlap("a subject is stored on both sides: its messages are stored and acknowledged twice", s, "hub_streams", answer.Streams)
	}
	return true
}

func (h *hub) warnOfOverlap(text string, s storedSubject, attrs ...any) {
	h.broker.log.Warn(text, append(append(h.logAttrs(), "stream", s.stream, "subject", s.subject), attrs...)...)
}
