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

// connCost and subCost are the approximate length of a connection and of a subscription in an
// answer, in bytes. They do not include strings that clients choose, such as names. The real length
// is usually lower.
const (
	connCost = 500
	subCost  = 150
	certCost = 70 // for each certificate of a connection
)

// answerSpace is the number of bytes that can still be added to an answer, see maxAnswer.
type answerSpace int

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

// reserveConn is like reserve, for a connection without its subscriptions.
func (r *answerSpace) reserveConn(c *Conn) bool {
	for _, cert := range c.TLSPeerCerts {
		r.reserve(certCost, cert.Subject, cert.KeySum, cert.Sum)
	}
	return r.reserve(connCost, c.Name, c.Lang, c.Version, c.User, c.Account, c.Reason, c.TLSCipher)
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

// encode returns an answer as JSON, or errTooLong. It is the last check: answers that clients can make long are
// shortened or refused before they are built.
func encode(answer any) ([]byte, error) {
	text, err := json.Marshal(answer)
	if len(text) > maxAnswer {
		return nil, errTooLong
	}
	return text, err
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
