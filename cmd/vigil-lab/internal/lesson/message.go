package lesson

import (
	"encoding/binary"
	"fmt"
)

// Type is the type of a message.
type Type uint32

// The types of the lesson. Type1 and Type2 are an application's own messages.
const (
	Ping  Type = 1
	Pong  Type = 2
	Type1 Type = 11
	Type2 Type = 21
)

// pongOfC is the type of a PONG from the lesson's C server on a little-endian machine, because that
// server does not convert it to network byte order.
const pongOfC = Type(Pong << 24)

// String returns the lesson's name of the type.
func (t Type) String() string {
	switch t {
	case Ping:
		return "MSG_PING"
	case Pong:
		return "MSG_PONG"
	case Type1:
		return "MSG_TYPE1"
	case Type2:
		return "MSG_TYPE2"
	}
	return fmt.Sprintf("Type(%d)", uint32(t))
}

const (
	typeSize = 4
	dataSize = 1024
	// MessageSize is the length of every message, in bytes.
	MessageSize = typeSize + dataSize
)

// DefaultPort is the port of the lesson's server.
const DefaultPort = 43211

// TypeError is returned if received data is not a valid message.
type TypeError struct {
	Type uint32 // as received
}

// Error returns the type as a number and as bytes.
func (e *TypeError) Error() string {
	return fmt.Sprintf("unknown message type (%d, % x)", e.Type, binary.BigEndian.AppendUint32(nil, e.Type))
}

// AppendMessage appends a message whose data is zero.
func AppendMessage(dst []byte, t Type) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(t))
	return append(dst, make([]byte, dataSize)...)
}

// Decoder splits a stream of bytes into messages. The zero value is ready to use. Read into the buffer
// that Room returns, call Got with the number of bytes, and then Next until it returns false.
type Decoder struct {
	buf        [4 * MessageSize]byte
	start, end int // buf[start:end] has the received bytes that are not decoded yet
}

// Room returns the buffer for the next read. It is never empty after Next has returned false.
func (d *Decoder) Room() []byte {
	copy(d.buf[:], d.buf[d.start:d.end])
	d.start, d.end = 0, d.end-d.start
	return d.buf[d.end:]
}

// Got records that n bytes were read into Room.
func (d *Decoder) Got(n int) { d.end += n }

// Next returns the type of the next complete message. It returns false if more bytes are needed. If the
// type is invalid, it returns a *TypeError, even before the rest of the message has arrived.
func (d *Decoder) Next() (Type, bool, error) {
	rest := d.buf[d.start:d.end]
	if len(rest) < typeSize {
		return 0, false, nil
	}
	t := Type(binary.BigEndian.Uint32(rest))
	switch t {
	case Ping, Pong, Type1, Type2:
	case pongOfC:
		t = Pong
	default:
		return 0, false, &TypeError{uint32(t)}
	}
	if len(rest) < MessageSize {
		return 0, false, nil
	}
	d.start += MessageSize
	return t, true, nil
}
