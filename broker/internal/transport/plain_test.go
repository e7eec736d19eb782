package transport

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"vigil/broker/internal/mem"
)

// overtakenConn is a connection whose Read has begun before interrupt is called, and returns data that has arrived later.
type overtakenConn struct {
	net.Conn  // nil: no other method is called
	interrupt func()
}

func (c *overtakenConn) Read(p []byte) (int, error) {
	c.interrupt()
	return copy(p, "PUB a 0\r\n\r\n"), nil
}

func (*overtakenConn) SetReadDeadline(time.Time) error { return nil }

func newTestInput() *mem.Input {
	account := new(mem.Account)
	account.Join(mem.NewBudget(1<<20, nil))
	in := mem.NewInput(account)
	return &in
}

// wantInterrupted returns a HandleRead that fails the test unless the read was interrupted.
func wantInterrupted(t *testing.T) HandleRead {
	return func(n int, err error) (stop bool) {
		if n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the owner gets %d bytes and the error %v after Interrupt", n, err)
		}
		return true
	}
}

func TestPlainDropsDataAfterInterrupt(t *testing.T) {
	conn := new(overtakenConn)
	plain := NewPlain(conn, nil, false)
	conn.interrupt = plain.Interrupt
	plain.ReadLoop(newTestInput(), wantInterrupted(t))
}
