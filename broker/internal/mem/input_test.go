package mem

import (
	"fmt"
	"testing"
)

// A large message that arrives in small pieces is copied only to larger buffers as it
// grows, because shrink leaves enough space for the next read. The test recognizes copies
// by the buffer's address.
func TestInputBufferRarelyCopiesLargeMessages(t *testing.T) {
	const message, small = 2 << 20, 32 << 10
	for _, step := range []int{1, 100, 1448, 9000, small, MaxRead} {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			in := Input{memory: new(Account)}
			_ = in.Space(ReadBuffer)
			in.Received(small) // from here on, the message is large
			at, moves, copied := array(in.buf), 0, 0
			look := func() {
				if now := array(in.buf); now != at {
					at, moves, copied = now, moves+1, copied+len(in.buf)
				}
			}
			for len(in.buf) < message {
				room := in.Space(ReadBuffer)
				look()
				if len(room) < ReadBuffer/2 || len(room) > MaxRead {
					t.Fatalf("space for %d bytes after %d", len(room), len(in.buf))
				}
				in.Received(min(step, len(room)))
				in.Shrink()
				look()
				if most := max(MinBuffer, 4*len(in.buf)); cap(in.buf) > most {
					t.Fatalf("a buffer of %d for %d bytes, want %d at most", cap(in.buf), len(in.buf), most)
				}
				if copied > 2*message {
					t.Fatalf("of the first %d bytes %d were copied, in %d moves", len(in.buf), copied, moves)
				}
			}
		})
	}
}

// Without unparsed input, there is no buffer.
func TestInputBufferIsFreedWhenEmpty(t *testing.T) {
	in := Input{memory: new(Account)}
	in.Received(len(in.Space(ReadBuffer)))
	in.Consumed(len(in.buf))
	in.Shrink()
	if cap(in.buf) != 0 {
		t.Errorf("a buffer of %d bytes is held", cap(in.buf))
	}
}

// array returns the address of a buffer.
func array(b []byte) *byte { return &b[:1][0] }
