//go:build slow

package load

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// tampering starts a relay that copies one delivery after another, and passes the 1000th through tamper. reached is
// closed after that, or when the connection ends.
func tampering(t *testing.T, stride int, tamper func(frame []byte) []byte) (addr string, reached <-chan struct{}) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	come := make(chan struct{})
	tell := sync.OnceFunc(func() { close(come) })
	var wg sync.WaitGroup
	// Ends when the test's connections have; the test waits for it.
	wg.Go(func() {
		defer tell()
		var ends [2]net.Conn
		for i := range ends {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			end := make([]byte, 1)
			if _, err := io.ReadFull(c, end); err != nil {
				return
			}
			_, _ = c.Write(end)
			ends[i] = c
		}
		frame := make([]byte, stride)
		for i := 0; ; i++ {
			if _, err := io.ReadFull(ends[1], frame); err != nil {
				return
			}
			out := frame
			if i == 1000 {
				out = tamper(frame)
				tell()
			}
			if _, err := ends[0].Write(out); err != nil {
				return
			}
		}
	})
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	return l.Addr().String(), come
}

// A wrong delivery must end the round with an error, in verifying and in measured rounds.
func TestTampering(t *testing.T) {
	t.Parallel()
	f := SimpleFlow(1, 1, 1<<10)
	for _, tc := range []struct {
		name               string
		tamper             func(frame []byte) []byte
		measured, verified string // part of the error
	}{
		{"nothing", func(f []byte) []byte { return f }, "", ""},
		{"lost", func([]byte) []byte { return nil }, "stalled: nothing was delivered", "messages 1000 to 1000 of publisher 0 are missing"},
		{"twice", func(f []byte) []byte { return append(f, f...) }, "deliveries of", "came again"},
		{"wrong", func(f []byte) []byte { f[500] ^= 1; return f }, "delivery 1000 is wrong from byte 500 on", "delivery 1000 is wrong from byte 500 on"},
		{"short", func(f []byte) []byte { return f[1:] }, `the relay sent "UB bench`, `the relay sent "UB bench`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			stall := time.Minute
			if tc.name == "lost" { // only then the round must stall
				stall = time.Second
			}
			relay, reached := tampering(t, f.deliverySize(Relay{}), tc.tamper)
			// On a busy machine that takes longer than any window.
			err := f.Run(t.Context(), Relay{}, relay, stall, func(context.Context, func() int64) error { <-reached; return nil })
			checkError(t, "measured", err, tc.measured)
			relay, _ = tampering(t, f.deliverySize(Relay{}), tc.tamper)
			err = f.Verify(t.Context(), Relay{}, relay, time.Minute, 4<<20, 4000)
			checkError(t, "verified", err, tc.verified)
		})
	}
}

func checkError(t *testing.T, what string, err error, part string) {
	t.Helper()
	if (err == nil) != (part == "") || err != nil && !strings.Contains(err.Error(), part) {
		t.Errorf("%s: error %v, want %q in it", what, err, part)
	}
}
