package faultproxy

//vigil:pure

import (
	"bytes"
	"encoding/json"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"

	"vigil/internal/protocol/wire"
)

const (
	// tapLine and tapPayload are the maximum sizes that a tap parses, in bytes. They are larger
	// than the limits of any broker. tapLine also limits the buffer for an incomplete line.
	tapLine    = 1 << 20
	tapPayload = 64 << 20
	// maxOpText is the maximum length of the text of an operation, in bytes.
	maxOpText = 200
	// preview is the maximum number of payload bytes in the text of an operation.
	preview = 32
	// maxStatusLine is how many bytes of a header block are searched for a status.
	maxStatusLine = 128
)

// tap parses a copy of the data in one direction of a connection. It returns the operations for the
// transcript. A message may arrive in many parts. The tap does not collect them: it counts the payload
// bytes, and keeps only the first ones, for the transcript. So a byte of a large message costs no more
// than a byte of a small one. Only the answers of the JetStream API are kept completely.
type tap struct {
	parser  wire.Parser
	rest    []byte          // the beginning of an incomplete line
	message *partialMessage // a message whose payload is incomplete, or nil
	broken  bool            // the data is not the NATS protocol: ignore everything that follows
}

func newTap(side wire.Side) tap {
	return tap{parser: wire.Parser{Side: side, MaxControlLine: tapLine, MaxPayload: tapPayload}}
}

// feed parses data and returns the operations that are now complete.
func (t *tap) feed(data []byte) (all []operation) {
	if t.broken {
		return nil
	}
	buf := data
	if len(t.rest) > 0 {
		t.rest = append(t.rest, data...)
		buf = t.rest
	}
	for len(buf) > 0 {
		n, parsed, err := t.next(buf)
		if err != nil {
			t.broken, t.rest, t.message = true, nil, nil
			return append(all, operation{kind: wire.None, text: "not the NATS protocol from here on: " + err.Error()})
		}
		if n == 0 {
			break
		}
		buf = buf[n:]
		if parsed.kind != wire.None {
			parsed.end = len(data) - len(buf)
			all = append(all, parsed)
		}
	}
	switch {
	case len(buf) == 0:
		t.rest = nil
	case len(buf) == len(t.rest): // no line was complete, so buf is still t.rest
	default: // copy the bytes, because data belongs to the caller
		t.rest = append([]byte(nil), buf...)
	}
	return all
}

// atStart reports whether the next byte begins an operation.
func (t *tap) atStart() bool { return len(t.rest) == 0 && t.message == nil }

// next parses the first operation in buf, or a part of a message. n is the number of bytes that it has
// used. If n is 0, more data is needed. parsed.kind is None unless an operation is complete.
func (t *tap) next(buf []byte) (n int, parsed operation, err error) {
	if t.message != nil {
		if n, err = t.message.read(buf); err == nil && t.message.end == "" {
			parsed, t.message = t.message.operation(), nil
		}
		return n, parsed, err
	}
	var op wire.Op
	n, err = t.parser.Next(buf, &op)
	switch {
	case err != nil:
		return 0, parsed, err
	case n == 0: // incomplete; if the line has arrived, this is a message, and its payload is missing
		if n = bytes.IndexByte(buf, '\n') + 1; n > 0 {
			t.message = newPartial(buf[:n])
		}
	case op.Kind != wire.None:
		parsed = newOperation(&op)
	}
	return n, parsed, nil
}

// partialMessage is a message whose payload is still being received. It keeps the beginning of the
// payload, to show it, and a checksum.
type partialMessage struct {
	op      wire.Op
	first   []byte       // the first bytes of the headers, for the status
	header  int          // bytes of the headers that have not arrived yet
	payload int          // bytes of the payload that have not arrived yet
	end     string       // part of the final CR LF that has not arrived yet
	shown   []byte       // the first payload bytes, for the text; all bytes of an answer of the API
	sum     maphash.Hash // of the payload
}

var messageKinds = map[string]wire.Kind{"PUB": wire.Pub, "HPUB": wire.HPub, "MSG": wire.Msg, "HMSG": wire.HMsg}

// newPartial returns a message whose payload has not arrived yet. line is its first line, which the
// parser has already validated. The possible forms are:
//
//	PUB subject [reply] size
//	HPUB subject [reply] headersize size
//	MSG subject sid [reply] size
//	HMSG subject sid [reply] headersize size
func newPartial(line []byte) *partialMessage {
	words := bytes.FieldsFunc(bytes.Clone(line), func(r rune) bool { return strings.ContainsRune(" \t\r\n", r) })
	last := len(words) - 1
	m := &partialMessage{end: "\r\n", payload: number(words[last])}
	m.op = wire.Op{Kind: messageKinds[strings.ToUpper(string(words[0]))], Subject: words[1], SizeText: words[last]}
	if m.op.Kind == wire.HPub || m.op.Kind == wire.HMsg {
		last--
		m.header = number(words[last])
		m.payload -= m.header
	}
	words = words[2:last] // sid and reply, if there are any
	if m.op.Kind == wire.Msg || m.op.Kind == wire.HMsg {
		m.op.SID, words = words[0], words[1:]
	}
	if len(words) > 0 {
		m.op.Reply = words[0]
	}
	m.sum.SetSeed(seed)
	return m
}

// number converts a size, which the parser has validated.
func number(digits []byte) int {
	n, _ := strconv.Atoi(string(digits))
	return n
}

// read adds data to the message, and returns how many bytes of buf belong to it.
func (m *partialMessage) read(buf []byte) (n int, err error) {
	n = min(m.header, len(buf))
	m.first = append(m.first, buf[:min(n, maxStatusLine-len(m.first))]...)
	m.header -= n
	part := buf[n:][:min(m.payload, len(buf)-n)]
	m.payload -= len(part)
	n += len(part)
	m.sum.Write(part)
	m.keep(part)
	for ; n < len(buf) && m.end != ""; n++ {
		if buf[n] != m.end[0] {
			return 0, wire.ErrUnknownOperation
		}
		m.end = m.end[1:]
	}
	return n, nil
}

// keep adds the next part of the payload to shown, as far as it is needed.
func (m *partialMessage) keep(part []byte) {
	// With one byte more than the preview, quote sees that the payload is longer, and adds "…".
	const beginning = max(preview+1, len(answerPrefix))
	missing := min(len(part), max(0, beginning-len(m.shown)))
	m.shown = append(m.shown, part[:missing]...)
	if isAPIAnswer(m.shown) {
		m.shown = append(m.shown, part[missing:]...)
	}
}

// operation returns the message when it is complete.
func (m *partialMessage) operation() operation {
	m.op.HeaderLen = len(m.first)
	m.op.Content = slices.Concat(m.first, m.shown, []byte("\r\n"))
	result := newOperation(&m.op)
	result.sum = m.sum.Sum64() // of the whole payload; newOperation got only its beginning
	return result
}

// operation is an operation of the NATS protocol that was sent on a connection, such as SUB or PING. A
// field is empty if the operation does not have it.
type operation struct {
	kind wire.Kind
	text string // for the transcript
	end  int    // the offset after its last byte, in the data that the tap got last

	subject, sid string
	queue        string      // queue group of SUB
	max          int64       // max_msgs of UNSUB
	sum          uint64      // checksum of a message's payload
	arg          string      // argument of INFO, CONNECT and -ERR
	reply        string      // reply subject of a message
	status       wire.Status // of HMSG
	apiAnswer    string      // payload of a message, if it is an answer of the JetStream API

	// record.beforeSend sets these fields.
	sub       *subscription // of a SUB
	isChecked bool          // the proxy adds a PING after it
}

// newOperation copies the parts of op that the proxy needs, and writes its text.
func newOperation(op *wire.Op) operation {
	// An Op may have old values in the fields that its kind does not use. The cases below clear them.
	result := operation{kind: op.Kind, subject: string(op.Subject), sid: string(op.SID), max: op.Max}
	text := []string{op.Kind.String()}
	switch op.Kind {
	case wire.Info, wire.Connect, wire.Err:
		result.subject, result.sid = "", ""
		result.arg = string(op.Arg)
		if op.Kind == wire.Connect {
			text = append(text, withoutSecrets(op.Arg))
		} else {
			text = append(text, result.arg)
		}
	case wire.Sub:
		text = append(text, result.subject)
		if result.queue = string(op.Queue); result.queue != "" {
			text = append(text, result.queue)
		}
		text = append(text, result.sid)
	case wire.Unsub:
		result.subject = ""
		text = append(text, result.sid)
		if op.Max > 0 {
			text = append(text, strconv.FormatInt(op.Max, 10))
		}
	case wire.Pub, wire.HPub, wire.Msg, wire.HMsg:
		payload := op.Payload()
		result.sum = sumOf(payload)
		if isAPIAnswer(payload) {
			result.apiAnswer = string(payload)
		}
		text = append(text, result.subject)
		if op.Kind == wire.Msg || op.Kind == wire.HMsg {
			text = append(text, result.sid)
		}
		if len(op.Reply) > 0 {
			result.reply = string(op.Reply)
			text = append(text, result.reply)
		}
		text = append(text, string(op.SizeText), quote(payload))
		if op.Kind == wire.HMsg {
			_, result.status, _ = wire.ParseHeader(op.Header()[:min(op.HeaderLen, maxStatusLine)]) // an incomplete block has its status, too
		}
		if result.status.Code != 0 {
			text = append(text, "status", strconv.Itoa(result.status.Code))
		}
		if result.status.Description != "" {
			text = append(text, strconv.QuoteToASCII(result.status.Description))
		}
	default:
		result.subject, result.sid, result.max = "", "", 0
	}
	result.text = clip(strings.Join(text, " "))
	return result
}

// secrets are the fields of CONNECT that contain secrets.
var secrets = []string{"pass", "auth_token", "jwt", "sig"}

// withoutSecrets returns the argument of a CONNECT with its secrets replaced by ***. The fields are
// sorted.
func withoutSecrets(arg []byte) string {
	var line map[string]json.RawMessage
	if err := json.Unmarshal(arg, &line); err != nil {
		return "(unreadable)"
	}
	for _, key := range secrets {
		if _, ok := line[key]; ok {
			line[key] = json.RawMessage(`"***"`)
		}
	}
	text, err := json.Marshal(line)
	if err != nil {
		return "(unreadable)"
	}
	return string(text)
}

// quote returns the beginning of a payload in quotes.
func quote(payload []byte) string {
	if len(payload) > preview {
		return strconv.QuoteToASCII(string(payload[:preview])) + "…"
	}
	return strconv.QuoteToASCII(string(payload))
}

func clip(s string) string { return clipTo(s, maxOpText) }

// clipTo shortens s to limit bytes.
func clipTo(s string, limit int) string {
	if len(s) > limit {
		return strings.ToValidUTF8(s[:limit], "") + "…"
	}
	return s
}

var seed = maphash.MakeSeed()

// sumOf returns the checksum of a payload.
func sumOf(payload []byte) uint64 { return maphash.Bytes(seed, payload) }
