package client

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// steadySocket always has size bytes to read.
type steadySocket struct {
	net.Conn
	size int
}

func (s steadySocket) Read(p []byte) (int, error) { return min(s.size, len(p)), nil }

func TestPacedSocket(t *testing.T) {
	for _, tc := range []struct {
		name string
		isOn bool
		size int
		want time.Duration
	}{
		{"few messages", true, 100, 10 * readInterval},
		{"large rounds", true, largeRound, 0},
		{"the socket is never empty", true, 2 * readSize, 0},
		{"the line delivers", false, 100, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := pacedSocket{Conn: steadySocket{size: tc.size}, isOn: new(atomic.Bool)}
			s.isOn.Store(tc.isOn)
			began, buf := time.Now(), make([]byte, readSize)
			for range 12 { // the first two rounds begin at once
				s.Read(buf)
			}
			if got := time.Since(began); got != tc.want {
				t.Errorf("%s: the reads took %v, want %v", tc.name, got, tc.want)
			}
		})
	}
}
