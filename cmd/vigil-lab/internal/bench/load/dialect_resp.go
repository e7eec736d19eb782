package load

import (
	"errors"
	"fmt"
	"strings"
)

// Redis is Redis's protocol, limited to publishing and subscribing. It has no queue groups and no headers.
type Redis struct{}

func (Redis) AppendPublish(b []byte, m Message) []byte {
	return appendBulk(b, "PUBLISH", m.Subject, string(m.Payload))
}

func (Redis) AppendDelivery(b []byte, m Message) []byte {
	return appendBulk(b, "message", m.Subject, string(m.Payload))
}

func (Redis) AppendSubscribe(b []byte, subject, _ string, _ int) []byte {
	return appendBulk(b, "SUBSCRIBE", subject)
}

// appendBulk appends an array of bulk strings, which is the form of every operation here.
func appendBulk(b []byte, items ...string) []byte {
	b = fmt.Appendf(b, "*%d\r\n", len(items))
	for _, item := range items {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(item), item)
	}
	return b
}

func (Redis) handshake(c *Conn, _ bool) error {
	if err := c.WriteString("PING\r\n"); err != nil {
		return err
	}
	line, err := c.ReadLine()
	if err == nil && line != "+PONG" {
		err = fmt.Errorf("want +PONG, got %q", Clip([]byte(line)))
	}
	return err
}

// respSubscribed is the number of lines in Redis's confirmation of a subscription.
const respSubscribed = 6

func (Redis) confirm(c *Conn, n int) error {
	for range n * respSubscribed {
		line, err := c.ReadLine()
		if err != nil {
			return err
		}
		if strings.HasPrefix(line, "-") {
			return errors.New("the broker sent " + line)
		}
	}
	return nil
}

// Redis answers every PUBLISH with the number of subscribers that got the message.
func (Redis) publishAck() (ask, reply string) { return "", ":0\r\n" }

func (Redis) disableReplies() string { return "CLIENT REPLY OFF\r\n" }

func (Redis) Control(line []byte) (answer string, err error) {
	return "", fmt.Errorf("the broker sent %q", Clip(line))
}
