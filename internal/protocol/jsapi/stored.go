package jsapi

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// ErrNoSequence is the Error of an ack with the sequence 0. A cluster of nats-server 2.10 sends such an ack for an ID that
// it has seen, even if it has refused or lost that message. The code is that of later releases for an ID in progress.
var ErrNoSequence = &Error{Code: 409, ErrCode: 10158, Description: "the stream has seen the message's ID, but has not stored the message"}

// ParseStored parses a response to a published message. ok is false if it is not from JetStream. Otherwise, the message
// is stored if s.Error is nil: only a stream's ack with a sequence proves that.
func ParseStored(answer []byte) (s Stored, ok bool) {
	if s, ok := parseUsualStored(answer); ok {
		return s, true
	}
	return parseAnyStored(answer)
}

func parseAnyStored(answer []byte) (s Stored, ok bool) {
	if len(answer) == 0 || answer[0] != '{' || json.Unmarshal(answer, &s) != nil {
		return Stored{}, false
	}
	if s.Error != nil {
		return s, s.Stream != "" || s.Error.ErrCode != 0
	}
	if s.Seq == 0 {
		s.Error = ErrNoSequence
		return s, s.Stream != "" && s.Duplicate // a subscriber's reply may have a field "stream", too
	}
	return s, s.Stream != ""
}

// parseUsualStored parses only the form {"stream":"ORDERS","seq":1}. Package json needs more time for it than the publisher
// needs to send the message.
func parseUsualStored(answer []byte) (s Stored, ok bool) {
	rest, hasStart := bytes.CutPrefix(answer, []byte(`{"stream":"`))
	rest, hasEnd := bytes.CutSuffix(rest, []byte(`}`))
	name, digits, _ := bytes.Cut(rest, []byte(`","seq":`))
	isSpecial := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	if !hasStart || !hasEnd || len(name) == 0 || bytes.ContainsFunc(name, isSpecial) {
		return s, false
	}
	seq, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil || digits[0] == '0' {
		return s, false
	}
	return Stored{Stream: string(name), Seq: seq}, true
}
