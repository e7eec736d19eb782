package load

//vigil:pure

import "fmt"

// Message is a message, with the data for its PUB and its MSG.
type Message struct {
	Subject string
	// SID is the ID of the subscription to which the message is delivered.
	SID int
	// Reply is the reply subject. It may be empty.
	Reply string
	// Header is the header block. It may be empty.
	Header  string
	Payload []byte
}

// Dialect writes and reads the operations of a protocol.
type Dialect interface {
	AppendPublish(b []byte, m Message) []byte
	// AppendDelivery appends the operation with which a subscriber receives m.
	AppendDelivery(b []byte, m Message) []byte
	AppendSubscribe(b []byte, subject, queue string, sid int) []byte
	// handshake makes a new connection ready for operations. subscriber is true if it will subscribe.
	handshake(c *Conn, subscriber bool) error
	// confirm waits until the subscriptions that were written to c are in effect.
	confirm(c *Conn) error
	// Control handles a line that is not a delivery, and returns the answer for the broker.
	Control(line []byte) (answer string, err error)
}

// A payload begins with two decimal numbers: the publisher's, then the message's. Together they have 16 digits, because
// the smallest payload of all scenarios has 16 bytes.
const (
	publisherDigits = 4
	sequenceDigits  = 12
	numberDigits    = publisherDigits + sequenceDigits
)

// putNumber writes the numbers of a message to the start of its payload.
func putNumber(b []byte, publisher, sequence int) {
	putDigits(b[:publisherDigits], publisher)
	putDigits(b[publisherDigits:numberDigits], sequence)
}

// putDigits fills b with the last len(b) digits of n.
func putDigits(b []byte, n int) {
	for i := len(b) - 1; i >= 0; i-- {
		b[i] = '0' + byte(n%10)
		n /= 10
	}
}

// readNumber reads the numbers that putNumber has written.
func readNumber(b []byte) (publisher, sequence int, err error) {
	if len(b) < numberDigits {
		return 0, 0, fmt.Errorf("payload of %d bytes has no number", len(b))
	}
	if publisher, err = readDigits(b[:publisherDigits]); err != nil {
		return 0, 0, fmt.Errorf("number of a publisher: %w", err)
	}
	if sequence, err = readDigits(b[publisherDigits:numberDigits]); err != nil {
		return 0, 0, fmt.Errorf("number of a message: %w", err)
	}
	return publisher, sequence, nil
}

// readDigits reads the number that putDigits has written.
func readDigits(b []byte) (n int, err error) {
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, fmt.Errorf("%q is not a number", b)
		}
		n = n*10 + int(c-'0')
	}
	return n, nil
}
