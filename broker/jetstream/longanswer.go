package jetstream

import (
	"bytes"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/output"
)

// longAnswer is an answer of many megabytes, such as a list of a million deleted messages. Copying it takes tens of
// milliseconds. So it is not part of the engine's output, where acks would wait behind it.
type longAnswer struct {
	account string
	reply   []byte
	parts   api.EncodedJSON
}

const (
	// An answer with more than longAnswerParts parts is long: about 256 KiB, see jsonPart.
	longAnswerParts = 10
	// maxLongAnswers limits the answers that wait for answerLoop. With more, commitLoop waits.
	maxLongAnswers = 4
)

// subscribesTo reports whether the engine may have a subscription for a reply subject. It would then receive an answer
// from answerLoop, and store it although the client may not publish to that subject.
func (e *engine) subscribesTo(reply []byte) bool {
	return e.suspended != nil || bytes.HasPrefix(reply, []byte("$JS.")) || len(e.streamsOf(reply)) > 0
}

// answerLoop sends long answers, each on a connection of its own: commitLoop uses that of the account.
func (s *session) answerLoop() {
	for a := range s.longAnswers {
		var out output.Buffer
		out.RespondInParts(a.reply, a.parts)
		conn := s.service.access.Connect(a.account, func() {})
		if err := conn.Send(out.Data); err != nil {
			s.service.log.Warn("cannot send a long answer", "account", a.account, "error", err)
		}
		conn.Close()
	}
}
