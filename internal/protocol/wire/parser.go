package wire

//vigil:pure

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
)

// Defaults for the limits of a [Parser].
const (
	// DefaultMaxControlLine is the maximum length of a client's control line, as in nats-server.
	DefaultMaxControlLine = 4096
	// DefaultMaxBrokerLine is the maximum length of a broker's control line. It is larger, because
	// a MSG has a sid in addition to the arguments of the PUB, and INFO lists all addresses of a
	// cluster.
	DefaultMaxBrokerLine = 16 * DefaultMaxControlLine
	// DefaultMaxPayload is the maximum size of a published message with its headers, as in
	// nats-server.
	DefaultMaxPayload = 1 << 20
)

// Errors of [Parser.Next]. The parser cannot continue after an error: close the connection.
var (
	// ErrUnknownOperation is returned for a byte that no operation can have at its position. It is also
	// returned if no CRLF follows a payload.
	ErrUnknownOperation = errors.New("wire: unknown protocol operation")
	// ErrControlLine is returned for a control line that is too long.
	ErrControlLine = errors.New("wire: maximum control line exceeded")
	// ErrMaxPayload is returned for a message that is too large. The parser returns it after the
	// control line, before the payload has arrived.
	ErrMaxPayload = errors.New("wire: maximum payload exceeded")
	// ErrArguments is returned for a wrong number of arguments, an invalid size, or a carriage return
	// inside an argument.
	ErrArguments = errors.New("wire: bad arguments")
)

// Side is the sender of the stream that a [Parser] reads.
type Side uint8

// The two sides of a connection.
const (
	// FromClient parses the operations of clients, for a broker.
	FromClient Side = iota
	// FromBroker parses the operations of brokers, for a client.
	FromBroker
	// FromParticipant parses the operations of a service that runs in the broker's process, such as
	// JetStream. These include MSG and HMSG. In place of the sid, they have the subject to deliver to.
	FromParticipant
)

// Parser splits a stream into operations. The zero value parses the operations of clients, with the
// default limits. It is not safe for concurrent use.
type Parser struct {
	// Fixed after construction.

	// Side is the sender of the stream.
	Side Side
	// MaxControlLine is the maximum length of a control line's arguments, in bytes. It also limits
	// the number of spaces before them. 0 means [DefaultMaxControlLine] for clients,
	// [DefaultMaxBrokerLine] for brokers, and no limit for participants.
	MaxControlLine int
	// MaxPayload is the maximum size of a message with its headers, in bytes. 0 means
	// [DefaultMaxPayload], and a negative value allows only empty messages. The protocol itself
	// allows at most 999 999 999.
	MaxPayload int

	// Changed only by Next.

	// If the end of a skipped line has not arrived yet, skipping is the operation of that line. Else it is None.
	skipping Kind
}

// argsRule defines what may follow an operation's name.
type argsRule uint8

const (
	spaceRequired argsRule = iota // a space, and then arguments
	spaceOptional                 // arguments, with or without a space before them
	argsIgnored                   // anything; it is ignored up to the end of the line
)

// operation describes an operation that a side may send.
type operation struct {
	name string // lower case
	kind Kind
	args argsRule
}

var operations = [...][]operation{
	FromClient: {
		{"pub", Pub, spaceRequired}, {"hpub", HPub, spaceRequired},
		{"sub", Sub, spaceRequired}, {"unsub", Unsub, spaceRequired},
		{"ping", Ping, argsIgnored}, {"pong", Pong, argsIgnored},
		{"connect", Connect, spaceOptional}, {"info", Info, spaceOptional},
		{"+ok", OK, argsIgnored}, {"-err", Err, spaceRequired},
	},
	FromBroker: {
		{"msg", Msg, spaceRequired}, {"hmsg", HMsg, spaceRequired},
		{"ping", Ping, argsIgnored}, {"pong", Pong, argsIgnored},
		{"info", Info, spaceOptional},
		{"+ok", OK, argsIgnored}, {"-err", Err, spaceRequired},
	},
	FromParticipant: {
		{"msg", Msg, spaceRequired}, {"hmsg", HMsg, spaceRequired},
		{"sub", Sub, spaceRequired}, {"unsub", Unsub, spaceRequired},
		{"ping", Ping, argsIgnored}, {"pong", Pong, argsIgnored},
		{"connect", Connect, spaceOptional},
	},
}

// Next parses the first operation of buf into op, and returns the length of that operation. If the result
// is 0 without an error, the operation is not complete, and op is undefined: call Next again with the
// same bytes and more data after them. If bytes were consumed but no operation is complete, op.Kind is
// None.
func (p *Parser) Next(buf []byte, op *Op) (int, error) {
	if p.skipping != None {
		return p.skipLine(buf, 0, p.skipping, op)
	}
	if c := &commonOps[p.Side]; len(buf) >= 4 && binary.LittleEndian.Uint32(buf)|lowerCaseBits == c.verb {
		if n := p.parseFast(buf, c.kind, op); n > 0 {
			return n, nil
		}
		return p.parseLine(buf, 4, c.kind, op)
	}
	o, err := findOperation(operations[p.Side], buf)
	if o == nil || err != nil {
		return 0, err
	}
	pos := len(o.name)
	switch o.args {
	case argsIgnored:
		return p.skipLine(buf, pos, o.kind, op)
	case spaceRequired:
		if pos == len(buf) {
			return 0, nil
		}
		if !isSpace(buf[pos]) {
			return 0, ErrUnknownOperation
		}
	}
	return p.parseLine(buf, pos, o.kind, op)
}

// maxControlLine returns MaxControlLine or its default.
func (p *Parser) maxControlLine() int {
	switch {
	case p.MaxControlLine != 0:
		return p.MaxControlLine
	case p.Side == FromBroker:
		return DefaultMaxBrokerLine
	case p.Side == FromParticipant:
		return math.MaxInt
	}
	return DefaultMaxControlLine
}

// maxPayload returns MaxPayload or its default; 0 if MaxPayload is negative.
func (p *Parser) maxPayload() int {
	if p.MaxPayload != 0 {
		return max(p.MaxPayload, 0)
	}
	return DefaultMaxPayload
}

// findOperation returns the operation whose name is at the beginning of buf. If buf is too short to decide, it
// returns nil without an error.
func findOperation(table []operation, buf []byte) (*operation, error) {
	if len(buf) == 0 {
		return nil, nil
	}
	possible := false
	for i := range table {
		o := &table[i]
		n := min(len(o.name), len(buf))
		if !foldEqual(o.name[:n], buf[:n]) {
			continue
		}
		if n == len(o.name) {
			return o, nil
		}
		possible = true
	}
	if possible {
		return nil, nil
	}
	return nil, ErrUnknownOperation
}

// foldEqual reports whether b equals s, ignoring case. s is in lower case, and not shorter than b.
func foldEqual(s string, b []byte) bool {
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		if c != s[i] {
			return false
		}
	}
	return true
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// skipLine skips a line whose arguments are ignored, from index pos on. The line may have any length, so its
// bytes are consumed even if its end has not arrived. Only a PING shorter than maxPing stays in buf until it is
// complete, because its argument may be needed.
func (p *Parser) skipLine(buf []byte, pos int, kind Kind, op *Op) (int, error) {
	if len(buf) == 0 {
		return 0, nil
	}
	length := bytes.IndexByte(buf[pos:], '\n') // of the rest of the line; -1 if its end has not arrived
	atStart := p.skipping == None              // buf begins with the operation's name
	switch {
	case length < 0 && atStart && kind == Ping && len(buf) < maxPing:
		return 0, nil
	case length < 0:
		p.skipping, op.Kind = kind, None
		return len(buf), nil
	}
	op.Arg = nil
	if atStart && kind == Ping && pos+length < maxPing && string(buf[pos:pos+length]) != "\r" {
		op.Arg = bytes.Trim(buf[pos:pos+length], " \t\r")
	}
	p.skipping, op.Kind = None, kind
	return pos + length + 1, nil
}

// maxPing limits the length of a PING with an argument. In a longer line, the argument is ignored. The name, a
// number and the line end need less.
const maxPing = 32

// parseLine parses an operation of the given kind. pos is the index after its name, where its arguments
// or the spaces before them begin.
func (p *Parser) parseLine(buf []byte, pos int, kind Kind, op *Op) (int, error) {
	limit := p.maxControlLine()
	start := pos
	for start < len(buf) && isSpace(buf[start]) {
		start++
	}
	// The first space separates name and arguments. Up to limit more are accepted.
	if start-pos-1 > limit {
		return 0, ErrControlLine
	}
	length := bytes.IndexByte(buf[start:], '\n')
	complete := length >= 0
	end := start + length
	if !complete {
		end = len(buf)
	}
	arg := buf[start:end]
	if n := len(arg); n > 0 && arg[n-1] == '\r' {
		arg = arg[:n-1]
	}
	if len(arg) > limit {
		return 0, ErrControlLine
	}
	if !complete {
		return 0, nil
	}
	op.Kind, op.Tail = kind, nil
	var err error
	switch kind {
	case Pub, HPub, Msg, HMsg:
		var size int
		if size, err = parseMessage(kind, arg, op); err == nil {
			return p.parsePayload(buf, end+1, size, op)
		}
	case Sub:
		err = parseSub(arg, op)
	case Unsub:
		err = parseUnsub(arg, op)
	default:
		op.Arg = arg[:len(arg):len(arg)]
	}
	if err != nil {
		return 0, err
	}
	return end + 1, nil
}

// parsePayload sets op.Content. The payload begins at index pos, and size is the total size from the
// control line.
func (p *Parser) parsePayload(buf []byte, pos, size int, op *Op) (int, error) {
	if size > p.maxPayload() {
		return 0, ErrMaxPayload
	}
	end := pos + size
	if len(buf) >= end+2 {
		if buf[end] != '\r' || buf[end+1] != '\n' {
			return 0, ErrUnknownOperation
		}
		op.Content = buf[pos : end+2 : end+2]
		return end + 2, nil
	}
	if len(buf) == end+1 && buf[end] != '\r' { // report a wrong byte at once, before the next one arrives
		return 0, ErrUnknownOperation
	}
	return 0, nil
}

// MessageLength returns the length of the whole message that begins in buf, for which Next has returned 0 without an
// error. The result is 0 if its control line is not complete.
func MessageLength(side Side, buf []byte) int {
	line, _, isComplete := bytes.Cut(buf, []byte("\n"))
	o, _ := findOperation(operations[side], line)
	if !isComplete || o == nil {
		return 0
	}
	arg := bytes.TrimSuffix(bytes.TrimLeft(line[len(o.name):], " \t"), []byte("\r"))
	var op Op
	size, _ := parseMessage(o.kind, arg, &op) // Next has accepted the line
	return len(line) + len("\n") + size + len("\r\n")
}
