package jsapi

//vigil:pure

import "bytes"

// Delivery identifies a message that a consumer has delivered. It is the content of the message's reply subject, to
// which the client also sends the acknowledgement.
type Delivery struct {
	Stream, Consumer []byte // these share the memory of the subject
	Times            uint64 // number of deliveries of this message
	StreamSeq        uint64
	ConsumerSeq      uint64
	Stored           int64  // time at which it was stored, in ns since 1970
	Pending          uint64 // number of messages that the consumer will deliver after it
}

// ackPrefix is the start of these reply subjects.
const ackPrefix = "$JS.ACK."

// The number of tokens after ackPrefix. Older servers send the stream, the consumer and five numbers, in the order of
// the fields of Delivery: $JS.ACK.ORDERS.worker.1.17.5.1767225600000000000.0. Newer ones send the domain and a hash
// of the account before these, and may add more after them.
const (
	oldTokens = 7
	newTokens = oldTokens + 2
)

// ParseDelivery parses the reply subject of a message. ok is false if it is not from a consumer.
func ParseDelivery(reply []byte) (d Delivery, ok bool) {
	if len(reply) < len(ackPrefix) || string(reply[:len(ackPrefix)]) != ackPrefix {
		return d, false
	}
	rest := reply[len(ackPrefix):]
	switch tokens := bytes.Count(rest, dot) + 1; {
	case tokens >= newTokens:
		for range newTokens - oldTokens {
			_, rest, _ = bytes.Cut(rest, dot)
		}
	case tokens != oldTokens:
		return d, false
	}
	stream, rest, _ := bytes.Cut(rest, dot)
	consumer, rest, _ := bytes.Cut(rest, dot)
	var numbers [5]uint64
	for i := range numbers {
		if numbers[i], rest, ok = cutNumber(rest); !ok {
			return d, false
		}
	}
	if len(stream) == 0 || len(consumer) == 0 {
		return d, false
	}
	return Delivery{Stream: stream, Consumer: consumer, Times: numbers[0], StreamSeq: numbers[1], ConsumerSeq: numbers[2],
		Stored: int64(numbers[3]), Pending: numbers[4]}, true
}

// EmptyAckSubject returns an ack subject of the consumer that names no message: its sequences are 0. A message to it
// only restarts the consumer's inactive_threshold. Newer servers accept the older form, too.
func EmptyAckSubject(stream, consumer string) string {
	return ackPrefix + stream + "." + consumer + ".1.0.0.0.0"
}

var dot = []byte(".")

// maxDigits is the number of digits that always fit into 64 bits.
const maxDigits = 19

// cutNumber parses the first token, a decimal number below 2^63, and returns the other tokens.
func cutNumber(tokens []byte) (n uint64, rest []byte, ok bool) {
	digits := 0
	for ; digits < len(tokens) && tokens[digits]-'0' <= 9; digits++ {
		n = 10*n + uint64(tokens[digits]-'0')
	}
	rest, hasDot := bytes.CutPrefix(tokens[digits:], dot)
	return n, rest, (hasDot || len(rest) == 0) && 0 < digits && digits <= maxDigits && n < 1<<63
}
