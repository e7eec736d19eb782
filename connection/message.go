package connection

//vigil:pure

import (
	"vigil/internal/base/units"
	"vigil/internal/protocol/wire"
)

// Message is a message to publish, or one that was published.
type Message struct {
	Subject string
	Reply   string // the subject to send an answer to, empty if none is expected
	Header  Header // may be nil
	Data    []byte
}

// Header holds the headers of a message: a map[string][]string with the methods
// Get(key), Set(key, value), Add(key, value), and Check, which returns an error for
// a header that cannot be sent.
type Header = wire.Header

// Tally counts published messages and their bytes.
type Tally struct {
	Messages int64
	Bytes    int64 // all bytes on the network, not only the payloads
}

// Plus returns the sum of two tallies.
func (t Tally) Plus(o Tally) Tally { return Tally{t.Messages + o.Messages, t.Bytes + o.Bytes} }

// Minus returns t without o.
func (t Tally) Minus(o Tally) Tally { return Tally{t.Messages - o.Messages, t.Bytes - o.Bytes} }

// String returns "3 messages (180 bytes)", or "180 bytes" if the messages were not counted.
func (t Tally) String() string {
	if t.Messages == 0 && t.Bytes > 0 {
		return units.Count(t.Bytes, "byte")
	}
	return units.Count(t.Messages, "message") + " (" + units.Count(t.Bytes, "byte") + ")"
}
