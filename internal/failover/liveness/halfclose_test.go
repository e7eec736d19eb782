package liveness

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// delayedConn simulates a slow link, as the dialers of tests do.
type delayedConn struct{ net.Conn }

func (c delayedConn) Read(b []byte) (int, error) {
	time.Sleep(time.Second)
	return c.Conn.Read(b)
}

func TestFinishDoesNotStopVirtualTime(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Second / 2} {
		synctest.Test(t, func(t *testing.T) {
			own, peer := net.Pipe()
			s := NewSocket(delayedConn{own}, Suspended)
			var reader sync.WaitGroup
			reader.Go(func() { _, _ = s.Read(make([]byte, 1)) })
			synctest.Wait()

			s.Finish(Closing{HasUnconfirmed: true, HasSentEnd: true}, WaitOfClose(time.Now().Add(wait)))
			reader.Wait()
			if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("the peer reads %v, want the end", err)
			}
		})
	}
}
