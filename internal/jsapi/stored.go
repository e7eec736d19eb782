package jsapi

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// ParseStored parses a response to a published message. ok is false if it is not from a stream.
func ParseStored(answer []byte) (s Stored, ok bool) {
	if s, ok := parseUsualStored(answer); ok {
		return s, true
	}
	return parseAnyStored(answer)
}

func parseAnyStored(answer []byte) (s Stored, ok bool) {
	ok = len(answer) > 0 && answer[0] == '{' && json.Unmarshal(answer, &s) == nil && s.Stream != ""
	return s, ok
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
