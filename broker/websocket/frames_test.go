package websocket

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/gobwas/ws"
)

// pieces is a reader that returns its bytes in pieces of random lengths, as a network does.
type pieces struct {
	*rand.Rand
	rest []byte
}

func (r *pieces) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:1+r.IntN(len(p))], r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// randomBlocks compresses a message. Any of its blocks can be a final one, as RFC 7692 allows.
func randomBlocks(r *rand.Rand, message []byte) []byte {
	var out bytes.Buffer
	w, _ := flate.NewWriter(&out, r.IntN(2)) // stored or compressed
	for r.IntN(2) == 0 {
		cut := min(len(message), r.IntN(2*len(message)+1))
		_, _ = w.Write(message[:cut])
		_ = w.Close()
		w.Reset(&out)
		message = message[cut:]
	}
	_, _ = w.Write(message)
	_ = w.Flush()
	return out.Bytes()[:out.Len()-4]
}

// randomFrames returns frames of a client, the content of its messages and the payloads of its pings.
func randomFrames(r *rand.Rand, compressed bool) (frames, content []byte, pings []string) {
	var out bytes.Buffer
	add := func(op ws.OpCode, fin, packed bool, payload []byte) {
		f := ws.NewFrame(op, fin, payload)
		f.Header.Rsv = ws.Rsv(packed, false, false)
		ws.MustWriteFrame(&out, ws.MaskFrameWith(f, [4]byte{byte(r.Uint32()), byte(r.Uint32()), 3, 4}))
	}
	for range r.IntN(20) {
		message := bytes.Repeat([]byte{byte(r.Uint32()), 'b', 'c'}, []int{0, 1, 41, 42, 300, 30_000}[r.IntN(6)])
		content = append(content, message...)
		packed := compressed && r.IntN(2) == 0
		if packed {
			message = randomBlocks(r, message)
		}
		op := ws.OpBinary
		for cut := 0; ; op, packed = ws.OpContinuation, false {
			if r.IntN(3) == 0 {
				ping := make([]byte, r.IntN(ws.MaxControlFramePayloadSize+1))
				add(ws.OpPing, true, false, ping)
				pings = append(pings, string(ping))
			}
			message = message[cut:]
			cut = r.IntN(len(message) + 1)
			if r.IntN(2) == 0 {
				add(op, true, packed, message)
				break
			}
			add(op, false, packed, message[:cut])
		}
	}
	return out.Bytes(), content, pings
}

// Whatever the frames and the reads are, the broker gets the content of the messages.
func TestContent(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		for _, compressed := range []bool{false, true} {
			frames, want, wantPings := randomFrames(r, compressed)
			var pings []string
			control := func(_ ws.OpCode, payload []byte) error { pings = append(pings, string(payload)); return nil }
			var in io.Reader = &unframer{in: &pieces{r, frames}, control: control}
			if compressed {
				in = newInflater(&pieces{r, frames}, control)
			}
			var got []byte
			for p := make([]byte, 256+r.IntN(1000)); ; {
				n, err := in.Read(p)
				if got = append(got, p[:n]...); err == io.EOF {
					break
				} else if err != nil {
					t.Fatalf("seed %d, compressed %t: after %d of %d bytes: %v", seed, compressed, len(got), len(want), err)
				}
			}
			if !bytes.Equal(got, want) || !slices.Equal(pings, wantPings) {
				t.Fatalf("seed %d, compressed %t: got %d bytes and %d pings, want %d and %d", seed, compressed, len(got), len(pings), len(want), len(wantPings))
			}
		}
	}
}

// A compressed message can have any number of empty fragments.
func TestEmptyFragments(t *testing.T) {
	first := ws.NewFrame(ws.OpBinary, false, randomBlocks(rand.New(rand.NewPCG(1, 0)), []byte("text")))
	first.Header.Rsv = ws.Rsv(true, false, false)
	frames := ws.MustCompileFrame(ws.MaskFrame(first))
	for i := range 300 {
		frames = append(frames, ws.MustCompileFrame(ws.MaskFrame(ws.NewFrame(ws.OpContinuation, i == 299, nil)))...)
	}
	if got, err := io.ReadAll(newInflater(bytes.NewReader(frames), nil)); string(got) != "text" || err != nil {
		t.Errorf("read %q (%v)", got, err)
	}
}

// Nothing is read after a close frame, even if data came with it: a browser keeps the connection open until the
// broker closes it.
func TestNothingAfterClose(t *testing.T) {
	client, server := net.Pipe()
	defer client.Close()
	go func() { _, _ = io.Copy(io.Discard, client) }() // ends with client
	frame := func(f ws.Frame) []byte { return ws.MustCompileFrame(ws.MaskFrame(f)) }
	last := frame(ws.NewTextFrame([]byte("last")))
	for _, compressed := range []bool{false, true} {
		first := append(bytes.Clone(last), frame(closeFrame(ws.StatusNormalClosure, ""))...)
		c := newConn(server, io.MultiReader(bytes.NewReader(first), bytes.NewReader(last)), compressed)
		p := make([]byte, 512)
		n, _ := c.Read(p)
		if rest, err := c.Read(p[n:]); string(p[:n]) != "last" || rest > 0 || err != io.EOF {
			t.Errorf("compression %t: read %q, then %d bytes (%v)", compressed, p[:n], rest, err)
		}
	}
}

// The content of a compressed message does not depend on how its payload arrives, and no payload is left unread.
func FuzzDecompressor(f *testing.F) {
	for seed := range uint64(5) {
		f.Add(randomBlocks(rand.New(rand.NewPCG(seed, 0)), []byte("PING\r\nPING\r\nPING\r\n")), seed)
	}
	f.Fuzz(func(t *testing.T, payload []byte, seed uint64) {
		d := newDecompressor()
		d.begin(bytes.NewReader(payload))
		want, wantErr := io.ReadAll(d)
		in := &pieces{rand.New(rand.NewPCG(seed, 0)), payload}
		d.begin(in)
		got, err := io.ReadAll(d)
		if !bytes.Equal(got, want) || err != wantErr || err == nil && len(in.rest) > 0 {
			t.Errorf("content %q (%v), %d bytes unread; want %q (%v)", got, err, len(in.rest), want, wantErr)
		}
	})
}

// Both readers take the same input for the same messages, and refuse the same frames.
func FuzzFrames(f *testing.F) {
	for seed := range uint64(5) {
		frames, _, _ := randomFrames(rand.New(rand.NewPCG(seed, 0)), false)
		f.Add(frames[:min(len(frames), 1000)])
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		read := func(in io.Reader) (content []byte, refused bool) {
			for p := make([]byte, 256); ; {
				n, err := in.Read(p)
				content = append(content, p[:n]...)
				if broken := ws.ProtocolError(""); err != nil {
					return content, errors.As(err, &broken)
				}
			}
		}
		control := func(op ws.OpCode, _ []byte) error {
			if op == ws.OpClose {
				return errCloseFrame
			}
			return nil
		}
		got, refused := read(&unframer{in: bytes.NewReader(bytes.Clone(raw)), control: control})
		reference := newInflater(bytes.NewReader(raw), control)
		reference.frames.State, reference.frames.Extensions = ws.StateServerSide, nil
		want, wantRefused := read(reference)
		if !bytes.Equal(got, want) || refused != wantRefused {
			t.Errorf("content %q, refused %t; want %q, %t", got, refused, want, wantRefused)
		}
	})
}
