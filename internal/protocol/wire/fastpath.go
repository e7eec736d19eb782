package wire

//vigil:pure

import (
	"encoding/binary"
	"math/bits"
)

// commonOps has the most frequent operation of each side. verb has the four bytes "pub " or "msg " as
// one little-endian number, so that a single comparison recognises the operation.
var commonOps = [...]struct {
	verb uint32
	kind Kind
}{
	FromClient: {'p' | 'u'<<8 | 'b'<<16 | ' '<<24, Pub},
	FromBroker: {'m' | 's'<<8 | 'g'<<16 | ' '<<24, Msg},
	// A participant is a service in the broker's process, such as JetStream.
	FromParticipant: {'m' | 's'<<8 | 'g'<<16 | ' '<<24, Msg},
}

// verb|lowerCaseBits is the verb with its three letters in lower case. The space does not change.
const lowerCaseBits = 0x00202020

// parseFast parses a complete PUB or MSG in one pass, if it has one space between the fields and ends
// with CRLF. Nearly all messages do. It returns the length of the operation. For everything else,
// whether valid, wrong or incomplete, it returns 0, and the caller uses [Parser.parseLine].
func (p *Parser) parseFast(buf []byte, kind Kind, op *Op) int {
	const arg = len("PUB ") // index of the first argument; "MSG " has the same length
	i := endOfWord(buf, arg)
	if i == arg || i == len(buf) || buf[i] != ' ' {
		return 0
	}
	op.Subject, op.Reply = buf[arg:i:i], nil
	i++
	afterSubject := i
	if kind == Msg {
		sid := i
		i = endOfWord(buf, i)
		if i == sid || i == len(buf) || buf[i] != ' ' {
			return 0
		}
		op.SID = buf[sid:i:i]
		i++
	}
	field := i // start of the next field: a reply subject or the size
	size, i := parseDigits(buf, i)
	if i < len(buf) && buf[i] != '\r' { // the field is a reply subject
		i = endOfWord(buf, i)
		if i == field || i == len(buf) || buf[i] != ' ' {
			return 0
		}
		op.Reply = buf[field:i:i]
		field = i + 1
		size, i = parseDigits(buf, field)
	}
	// Now field is the start of the size, and i its end. The size must be valid, both limits must hold, and a CRLF
	// must follow both the control line and the payload.
	payload := i + len(crlf)
	end := payload + size + len(crlf)
	if i == field || i-field > maxSizeDigits || i-arg > p.maxControlLine() ||
		size > p.maxPayload() || len(buf) < end ||
		buf[i] != '\r' || buf[i+1] != '\n' || buf[end-2] != '\r' || buf[end-1] != '\n' {
		return 0
	}
	op.Kind, op.HeaderLen = kind, 0
	op.SizeText = buf[field:i:i]
	op.Content = buf[payload:end:end]
	op.Tail = buf[afterSubject:end:end]
	return end
}

// parseDigits returns the value n of the digits in buf from index i on, and the index end after them.
// It reads at most one digit more than a size may have. The caller then sees that the size is too long.
func parseDigits(buf []byte, i int) (n, end int) {
	last := min(len(buf), i+maxSizeDigits+1)
	for ; i < last && isDigit(buf[i]); i++ {
		n = n*10 + int(buf[i]-'0')
	}
	return n, i
}

// endOfWord returns the index of the first space or control character in buf from i on, or len(buf). It
// checks eight bytes at a time.
func endOfWord(buf []byte, i int) int {
	const onePerByte = 0x0101010101010101
	for ; len(buf)-i >= 8; i += 8 {
		word := binary.LittleEndian.Uint64(buf[i:])
		// This finds the first byte below '!', the character after the space. Subtracting '!' from such
		// a byte sets its high bit. "&^ word" ignores bytes that had the high bit before. A borrow may
		// also set the bit of later bytes, but the lowest set bit always belongs to the first byte
		// below '!'.
		if low := (word - '!'*onePerByte) &^ word & (0x80 * onePerByte); low != 0 {
			return i + bits.TrailingZeros64(low)/8
		}
	}
	for i < len(buf) && buf[i] > ' ' {
		i++
	}
	return i
}
