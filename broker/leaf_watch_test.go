package broker

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A step of the handshake with a hub lasts while data arrives, but not without limit.
func TestLeafStepCountsTimeWithoutData(t *testing.T) {
	for bytes, want := range map[int]time.Duration{0: 2 * time.Second, 5: 7 * time.Second, 100: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			own, hub := net.Pipe()
			go func() { // ends when own is closed
				for range bytes {
					time.Sleep(time.Second)
					_, _ = hub.Write([]byte("x"))
				}
			}()
			s := &leafSocket{Conn: own, opened: time.Now()}
			s.beginStep(2 * time.Second)
			var err error
			for err == nil {
				_, err = s.Read(make([]byte, 1))
			}
			if took := time.Since(s.opened); took != want {
				t.Errorf("with %d bytes, the step ends after %v, want %v", bytes, took, want)
			}
			_ = own.Close()
			time.Sleep(time.Hour)
		})
	}
}
