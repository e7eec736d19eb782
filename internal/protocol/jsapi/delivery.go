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
	var tokens [newTokens][]byte
	rest, n, more := reply[len(ackPrefix):], 0, true
	for ; more && n < newTokens; n++ {
		tokens[n], rest, more = bytes.Cut(rest, dot)
	}
	t := tokens[:oldTokens]
	switch {
	case n == newTokens:
		t = tokens[newTokens-oldTokens:]
	case n != oldTokens:
		return d, false
	}
	var numbers [5]uint64
	for i, text := range t[2:] {
		if numbers[i], ok = parseNumber(text); !ok {
			return Delivery{}, false
		}
	}
	if len(t[0]) == 0 || len(t[1]) == 0 {
		return Delivery{}, false
	}
	return Delivery{Stream: t[0], Consumer: t[1], Times: numbers[0], StreamSeq: numbers[1], ConsumerSeq: numbers[2],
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

// parseNumber parses a decimal number below 2^63.
func parseNumber(text []byte) (n uint64, ok bool) {
	if len(text) == 0 || len(text) > maxDigits {
		return 0, false
	}
	for _, c := range text {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + uint64(c-'0')
	}
	return n, n < 1<<63
}
