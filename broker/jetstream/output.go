package jetstream

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"vigil/internal/wire"
)

// output collects protocol operations for the broker. Messages are sent with MSG, which has a
// second subject, the target, in place of the subscription ID. See Send in [service.Account].
type output struct {
	b []byte
	// dropped is called for each message that is not sent. It can be nil.
	dropped func(target []byte, cause string)
}

// maxMessage limits a message with its headers, in bytes. Only answers with long lists can have more. The protocol allows
// less than 1 GB, and the broker may add a header.
const maxMessage = 512 << 20

// accepts reports whether the broker can parse a message. If it could not, the streams of all accounts would stop.
// A stream can have messages with such subjects from an earlier version, which did not refuse them.
func (o *output) accepts(target, subject []byte, size int) bool {
	var cause string
	switch {
	case !wire.IsArgument(target), !bytes.Equal(subject, target) && !wire.IsArgument(subject): // equal in an answer
		cause = "its subject is empty, or has a space or a line end"
	case size > maxMessage:
		cause = "it is too large"
	default:
		return true
	}
	if o.dropped != nil {
		o.dropped(target, cause)
	}
	return false
}

// message appends a message with a subject. The broker sends it to the subscribers of another
// subject, target. For example, the target of a message with the subject orders.new is a client's
// inbox.
func (o *output) message(target, subject, reply, header, payload []byte) {
	if !o.accepts(target, subject, len(header)+len(payload)) {
		return
	}
	verb := "MSG "
	if len(header) > 0 {
		verb = "HMSG "
	}
	o.b = append(o.b, verb...)
	o.b = append(o.b, subject...)
	o.b = append(o.b, ' ')
	o.b = append(o.b, target...)
	o.b = append(o.b, ' ')
	if len(reply) > 0 {
		o.b = append(o.b, reply...)
		o.b = append(o.b, ' ')
	}
	if len(header) > 0 {
		o.b = strconv.AppendInt(o.b, int64(len(header)), 10)
		o.b = append(o.b, ' ')
	}
	o.b = strconv.AppendInt(o.b, int64(len(header)+len(payload)), 10)
	o.b = append(o.b, "\r\n"...)
	o.b = append(o.b, header...)
	o.b = append(o.b, payload...)
	o.b = append(o.b, "\r\n"...)
}

// respond appends an answer to a request, with the request's reply subject. It does nothing if the
// reply subject is empty: the client then expects no answer.
func (o *output) respond(reply, header, payload []byte) {
	if len(reply) > 0 {
		o.message(reply, reply, nil, header, payload)
	}
}

// respondInParts is like respond, for a payload of up to maxMessage bytes. It copies each part only once.
func (o *output) respondInParts(reply []byte, parts [][]byte) {
	if len(reply) == 0 {
		return
	}
	size := sizeOfParts(parts)
	o.b = fmt.Appendf(o.b, "MSG %s %s %d\r\n", reply, reply, size)
	o.b = slices.Grow(o.b, size+len("\r\n"))
	for _, part := range parts {
		o.b = append(o.b, part...)
	}
	o.b = append(o.b, "\r\n"...)
}

func sizeOfParts(parts [][]byte) (size int) {
	for _, part := range parts {
		size += len(part)
	}
	return size
}

// status appends an answer without a payload. It has a status such as "404 No Messages", and
// headers. Each header must end with CR LF.
func (o *output) status(reply []byte, status, headers string) {
	o.respond(reply, []byte("NATS/1.0 "+status+"\r\n"+headers+"\r\n"), nil)
}

// openHeader returns a copy of a header block without its final empty line, so that headers can be
// added. For an invalid header block, it returns an empty one.
func openHeader(header []byte) []byte {
	if !bytes.HasPrefix(header, []byte("NATS/1.0\r\n")) || !bytes.HasSuffix(header, []byte("\r\n\r\n")) {
		return []byte("NATS/1.0\r\n")
	}
	return slices.Clone(header[:len(header)-2])
}

// json appends an answer with a JSON object.
func (o *output) json(reply []byte, v any) { o.jsonWithHeader(reply, nil, v) }

func (o *output) jsonWithHeader(reply, header []byte, v any) {
	o.respond(reply, header, encodeConfig(v))
}
