package load

import "fmt"

// Relay is for the relay, which copies all bytes from one connection to another. The first byte on a connection
// selects whether it is the source or the destination. After that, the load generator sends the same bytes as a NATS
// publisher.
type Relay struct{ NATS }

// The first byte of a connection to the relay. The relay sends it back.
const (
	relaySource      = 'S'
	RelayDestination = 'D'
)

func (d Relay) AppendDelivery(b []byte, m Message) []byte { return d.AppendPublish(b, m) }

func (Relay) AppendSubscribe(b []byte, _, _ string, _ int) []byte { return b }

func (Relay) handshake(c *Conn, subscriber bool) error {
	end := byte(relaySource)
	if subscriber {
		end = RelayDestination
	}
	if err := c.WriteString(string(end)); err != nil {
		return err
	}
	got, err := c.Lines.ReadByte()
	if err == nil && got != end {
		err = fmt.Errorf("want %q, got %q", end, got)
	}
	return NoEOF(err)
}

func (Relay) confirm(*Conn) error { return nil }

func (Relay) Control(line []byte) (answer string, err error) {
	return "", fmt.Errorf("the relay sent %q", Clip(line))
}
