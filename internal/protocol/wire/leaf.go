package wire

//vigil:pure

import (
	"bytes"
	"strconv"
)

// This file has the protocol between a leaf node and its hub:
//
//	LS+ subject [queue members]          the sender's side has subscribers
//	LS- subject [queue]                  it no longer has any
//	LMSG subject [reply] size            a message for plain subscriptions
//	LMSG subject | queue… size           also for one member of each of these queue groups
//	LMSG subject + reply queue… size     the same with a reply subject
//
// HMSG has the forms of LMSG, with the size of the header before the total size. A message from a stream
// is sent to a subject such as an inbox. Its own subject then follows the ack subject, after an @.

// HubParser splits the stream from a hub or a leaf node into operations. It is not safe for concurrent use.
//
//   - LS+ is a Sub and LS- an Unsub. SID is the subject, with the queue group if there is one.
//   - LMSG is a Msg and HMSG an HMsg. SID is the subject to deliver to, and Subject the one that
//     subscribers see. Queue has the queue groups, separated by spaces, and is never nil. Tail is set
//     as for a Pub, but only if SID and Subject are the same.
type HubParser struct{ lines Parser }

// NewHubParser returns a parser for messages of up to maxPayload bytes.
func NewHubParser(maxPayload int) *HubParser {
	return &HubParser{Parser{Side: FromBroker, MaxPayload: maxPayload}}
}

var hubOperations = []operation{
	{"lmsg", Msg, spaceRequired}, {"hmsg", HMsg, spaceRequired},
	{"ls+", Sub, spaceRequired}, {"ls-", Unsub, spaceRequired},
	{"ping", Ping, argsIgnored}, {"pong", Pong, argsIgnored},
	{"info", Info, spaceOptional},
	{"+ok", OK, argsIgnored}, {"-err", Err, spaceRequired},
}

// Next parses the first operation of buf, like [Parser.Next].
func (p *HubParser) Next(buf []byte, op *Op) (int, error) {
	if p.lines.skipping != None {
		return p.lines.Next(buf, op)
	}
	// An LMSG without queue groups has the arguments of a PUB, and a name that is one byte longer.
	if len(buf) > 5 && string(buf[:5]) == "LMSG " {
		if n := p.lines.parseFast(buf[1:], Pub, op); n > 0 {
			op.Kind, op.Queue = Msg, buf[:0]
			splitAckSubject(op)
			return 1 + n, nil
		}
	}
	o, err := findOperation(hubOperations, buf)
	if o == nil {
		return 0, err
	}
	if o.kind != Msg && o.kind != HMsg && o.kind != Sub && o.kind != Unsub {
		return p.lines.Next(buf, op) // the same as from a broker to a client
	}
	start := len(o.name)
	if start < len(buf) && !isSpace(buf[start]) {
		return 0, ErrUnknownOperation
	}
	line, _, complete := bytes.Cut(buf[start:], []byte("\n"))
	end := start + len(line) + 1
	switch line = bytes.TrimSuffix(line, []byte("\r")); {
	case len(line) > DefaultMaxBrokerLine:
		return 0, ErrControlLine
	case !complete:
		return 0, nil
	case bytes.IndexByte(line, '\r') >= 0: // see splitFields
		return 0, ErrArguments
	}
	op.Kind, op.Tail = o.kind, nil
	if o.kind == Sub || o.kind == Unsub {
		if !parseInterest(trimSpaces(line), op) {
			return 0, ErrArguments
		}
		return end, nil
	}
	size := parseLeafMessage(trimSpaces(line), op)
	if size < 0 {
		return 0, ErrArguments
	}
	return p.lines.parsePayload(buf, end, size, op)
}

// parseInterest parses the arguments of LS+ and LS-, and reports whether they are valid.
func parseInterest(args []byte, op *Op) bool {
	if op.Kind == Sub {
		if rest, members := cutLastField(args); len(rest) > 0 {
			if _, queue := cutField(rest); len(queue) == 0 || parseSize(members) < 0 {
				return false
			}
			args = rest
		}
	}
	var rest []byte
	op.SID, op.Max = args, 0
	op.Subject, rest = cutField(args)
	if op.Queue, rest = cutField(rest); len(op.Queue) == 0 {
		op.Queue = nil
	}
	return len(op.Subject) > 0 && len(rest) == 0
}

// parseLeafMessage parses the arguments of LMSG and HMSG. It returns the total size, or -1 if they are invalid.
func parseLeafMessage(args []byte, op *Op) (size int) {
	args, op.SizeText = cutLastField(args)
	size, op.HeaderLen = parseSize(op.SizeText), 0
	if op.Kind == HMsg {
		args, op.HeaderSizeText = cutLastField(args)
		op.HeaderLen = parseSize(op.HeaderSizeText)
	}
	op.Subject, args = cutField(args)
	mark, rest := cutField(args)
	op.Reply, op.Queue = nil, rest
	switch {
	case len(op.Subject) == 0 || op.HeaderLen < 0 || op.HeaderLen > size:
		return -1
	case len(mark) == 0:
	case len(rest) == 0:
		op.Reply = mark
	case string(mark) == "+":
		op.Reply, op.Queue = cutField(rest)
	case string(mark) != "|":
		return -1
	}
	splitAckSubject(op)
	return size
}

const (
	ackPrefix = "$JS.ACK."
	// ackDots is the least number of dots in an ack subject. An @ before the last of them belongs to
	// the name of the stream or consumer.
	ackDots = 8
)

func isAckSubject(subject []byte) bool {
	return len(subject) > len(ackPrefix) && string(subject[:len(ackPrefix)]) == ackPrefix
}

// CutGatewayPrefix returns a reply subject without the prefix and the two hashes that a cluster with gateways may put
// before it. found is false if it has none.
func CutGatewayPrefix(reply []byte) (rest []byte, found bool) {
	const prefix, length = "_GR_.", len("_GR_.123456.123456.")
	if len(reply) > length && string(reply[:len(prefix)]) == prefix {
		return reply[length:], true
	}
	return reply, false
}

// splitAckSubject sets op.SID. If a subject follows the ack subject in op.Reply, it becomes op.Subject.
func splitAckSubject(op *Op) {
	op.SID = op.Subject
	ack, _ := CutGatewayPrefix(op.Reply)
	if !isAckSubject(ack) {
		return
	}
	dots := 0
	for i := len(op.Reply) - len(ack); i < len(op.Reply)-1; i++ {
		if c := op.Reply[i]; c == '.' {
			dots++
		} else if c == '@' && dots >= ackDots {
			op.Reply, op.Subject, op.Tail = op.Reply[:i:i], op.Reply[i+1:], nil
			return
		}
	}
}

// cutField returns the first field of args, and the others. args must not begin with a space.
func cutField(args []byte) (field, rest []byte) {
	i := 0
	for i < len(args) && !isSpace(args[i]) {
		i++
	}
	return args[:i:i], trimSpaces(args[i:])
}

// cutLastField returns the last field of args, and the others. args must not end with a space.
func cutLastField(args []byte) (rest, field []byte) {
	i := len(args)
	for i > 0 && !isSpace(args[i-1]) {
		i--
	}
	return trimSpaces(args[:i]), args[i:]
}

// trimSpaces removes the spaces around b. Unlike bytes.Trim, it does not turn an empty slice into nil.
func trimSpaces(b []byte) []byte {
	for len(b) > 0 && isSpace(b[0]) {
		b = b[1:]
	}
	for len(b) > 0 && isSpace(b[len(b)-1]) {
		b = b[:len(b)-1]
	}
	return b
}

// HasQueue reports whether a list of queue groups from [HubParser] contains name.
func HasQueue(queues []byte, name string) bool {
	for len(queues) > 0 {
		var queue []byte
		if queue, queues = cutField(queues); string(queue) == name {
			return true
		}
	}
	return false
}

// AppendInterest appends an LS+ for a subject with n subscriptions, or an LS- if n is 0. queue is their
// queue group, or "".
func AppendInterest(dst []byte, subject, queue string, n int) []byte {
	if n > 0 {
		dst = append(dst, "LS+ "...)
	} else {
		dst = append(dst, "LS- "...)
	}
	dst = append(dst, subject...)
	if queue != "" {
		dst = append(append(dst, ' '), queue...)
		if n > 0 {
			dst = strconv.AppendInt(append(dst, ' '), int64(n), 10)
		}
	}
	return append(dst, crlf...)
}

// AppendLeafMsg appends op as an LMSG or HMSG to the subject to. The receiver delivers it to plain
// subscriptions, and to one member of each group in queues.
func AppendLeafMsg(dst []byte, op *Op, to []byte, queues []string) []byte {
	if op.HeaderLen > 0 {
		dst = append(dst, "HMSG "...)
	} else {
		dst = append(dst, "LMSG "...)
	}
	dst = append(append(dst, to...), ' ')
	switch {
	case len(queues) > 0 && len(op.Reply) > 0:
		dst = append(dst, "+ "...)
	case len(queues) > 0:
		dst = append(dst, "| "...)
	case op.Tail != nil:
		return append(dst, op.Tail...)
	}
	if len(op.Reply) > 0 {
		dst = append(dst, op.Reply...)
		if isAckSubject(op.Reply) && !bytes.Equal(op.Subject, to) {
			dst = append(append(dst, '@'), op.Subject...)
		}
		dst = append(dst, ' ')
	}
	for _, queue := range queues {
		dst = append(append(dst, queue...), ' ')
	}
	if op.HeaderLen > 0 {
		dst = append(append(dst, op.HeaderSizeText...), ' ')
	}
	dst = append(append(dst, op.SizeText...), crlf...)
	return append(dst, op.Content...)
}

// LeafMsgSize returns the maximum number of bytes that [AppendLeafMsg] appends.
func LeafMsgSize(op *Op, to []byte, queues []string) int {
	n := MsgOverhead + len("+ @") + len(to) + len(op.Reply) + len(op.Subject) + len(op.Content)
	for _, queue := range queues {
		n += len(queue) + len(" ")
	}
	return n
}
