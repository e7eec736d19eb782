package load

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// NATS is the client protocol of NATS.
type NATS struct{}

// natsConnect is the CONNECT of the load generator, without +OK replies, and a PING that confirms it.
const natsConnect = `CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,` +
	`"protocol":1,"lang":"go","version":"1.0.0","name":"bench"}` + "\r\nPING\r\n"

func (NATS) AppendPublish(b []byte, m Message) []byte {
	verb := "PUB "
	if m.Header != "" {
		verb = "HPUB "
	}
	b = append(append(b, verb...), m.Subject...)
	return appendBody(b, m)
}

func (NATS) AppendDelivery(b []byte, m Message) []byte {
	verb := "MSG "
	if m.Header != "" {
		verb = "HMSG "
	}
	b = append(append(b, verb...), m.Subject...)
	b = strconv.AppendInt(append(b, ' '), int64(m.SID), 10)
	return appendBody(b, m)
}

// appendBody appends the part that PUB and MSG have in common: reply subject, sizes, header block and payload.
func appendBody(b []byte, m Message) []byte {
	if m.Reply != "" {
		b = append(append(b, ' '), m.Reply...)
	}
	if m.Header != "" {
		b = strconv.AppendInt(append(b, ' '), int64(len(m.Header)), 10)
	}
	b = strconv.AppendInt(append(b, ' '), int64(len(m.Header)+len(m.Payload)), 10)
	b = append(append(b, "\r\n"...), m.Header...)
	return append(append(b, m.Payload...), "\r\n"...)
}

func (NATS) AppendSubscribe(b []byte, subject, queue string, sid int) []byte {
	b = append(append(b, "SUB "...), subject...)
	if queue != "" {
		b = append(append(b, ' '), queue...)
	}
	return append(strconv.AppendInt(append(b, ' '), int64(sid), 10), "\r\n"...)
}

func (d NATS) handshake(c *Conn, _ bool) error {
	info, err := c.ReadLine()
	if err != nil {
		return err
	}
	if !strings.HasPrefix(info, "INFO ") {
		return fmt.Errorf("want INFO, got %q", Clip([]byte(info)))
	}
	if strings.Contains(info, `"tls_required":true`) {
		if err := c.startTLS(); err != nil {
			return err
		}
	}
	if err := c.WriteString(natsConnect); err != nil {
		return err
	}
	return d.awaitPong(c)
}

func (d NATS) confirm(c *Conn) error {
	if err := c.WriteString("PING\r\n"); err != nil {
		return err
	}
	return d.awaitPong(c)
}

// awaitPong reads lines until the next PONG.
func (d NATS) awaitPong(c *Conn) error {
	for {
		line, err := c.ReadLine()
		if err != nil {
			return err
		}
		if line == "PONG" {
			return nil
		}
		answer, err := d.Control([]byte(line))
		if err != nil {
			return err
		}
		if err := c.WriteString(answer); err != nil {
			return err
		}
	}
}

func (NATS) Control(line []byte) (answer string, err error) {
	switch text := strings.TrimRight(string(line), "\r\n"); {
	case text == "PING":
		return "PONG\r\n", nil
	case text == "PONG", text == "+OK", strings.HasPrefix(text, "INFO "):
		return "", nil
	case strings.HasPrefix(text, "-ERR"):
		return "", errors.New("the broker sent " + text)
	default:
		return "", fmt.Errorf("the broker sent %q, which is not an operation", Clip(line))
	}
}
