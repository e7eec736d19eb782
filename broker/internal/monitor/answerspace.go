package monitor

import (
	"bytes"
	"encoding/json"
	"fmt"

	"vigil/broker/internal/service"
)

// maxAnswer limits the length of an answer, in bytes. That is enough for maxListed connections with
// short names. A list of connections or subscriptions ends there, and offset selects the rest. Other
// answers are refused, because clients would take a part for the whole.
const maxAnswer = 32 << 20

var errTooLong = fmt.Errorf("the answer would exceed the limit of %d MiB; select one account, "+
	"or ask for fewer details: leave out config, consumers or subscriptions", maxAnswer>>20)

// Upper bounds for parts of an answer, in bytes.
const (
	subCost      = 150 // a subscription without its strings
	subListCost  = len(`,"subscriptions_list_detail":[]`)
	envelopeCost = 1024 // the fields around the list or report, without the strings in Server
)

// answerSpace is the number of bytes that can still be added to an answer, see maxAnswer.
type answerSpace int

// space returns the space for the list or report in an answer.
func (m *Monitor) space() answerSpace {
	return answerSpace(maxAnswer - envelopeCost - service.EncodedLength(&m.server))
}

// reserve subtracts the space for an element of a list. The element needs size bytes, and also
// space for the strings in texts. If there is not enough space, reserve returns false for this
// element and all later ones.
func (r *answerSpace) reserve(size int, texts ...string) bool {
	for _, text := range texts {
		size += service.JSONLength(text)
	}
	if *r -= answerSpace(size); *r < 0 {
		*r = 0
		return false
	}
	return true
}

// reserveConn is like reserve, for a *Conn or *leafInfo that has no subscriptions yet.
func (r *answerSpace) reserveConn(conn any) bool {
	return r.reserve(int(service.EncodedLength(conn)) + subListCost + len(","))
}

// fit reserves space for subscriptions. It returns subs, without the ones at the end for which
// there is no space.
func (r *answerSpace) fit(subs []Sub) []Sub {
	for i := range subs {
		if s := &subs[i]; !r.reserve(subCost, s.Account, s.Subject, s.Queue, s.SID) {
			return subs[:i]
		}
	}
	return subs
}

// encode returns an answer as JSON, or errTooLong before it encodes anything. Answers that clients can make long are
// shortened or refused earlier. This check is for the others, such as lists of accounts, and for streams that have grown
// while their report was built.
func encode(answer any) ([]byte, error) {
	if service.EncodedLength(answer) > maxAnswer {
		return nil, errTooLong
	}
	return json.Marshal(answer)
}

// indent returns JSON with indentation for people. It returns a long text as it is, because indentation multiplies the
// length.
func indent(text []byte) []byte {
	if len(text) > maxAnswer/4 {
		return text
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, text, "", "  "); err != nil || indented.Len() > maxAnswer {
		return text
	}
	return indented.Bytes()
}
