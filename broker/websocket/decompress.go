package websocket

import (
	"bufio"
	"compress/flate"
	"io"
)

// decompressor reads the content of one compressed message at a time.
//
// A message can continue after a final DEFLATE block (RFC 7692, section 7.2.3.4). Package flate stops there, so
// decompressor starts it again. The window is then empty, as in zlib: a reference to earlier data is an error.
type decompressor struct {
	payload    payloadWithTail
	in         *bufio.Reader // reads payload; flate takes no byte from it beyond a final block
	flate      io.Reader
	afterFinal bool // flate has read a final block
}

func newDecompressor() *decompressor {
	d := new(decompressor)
	d.in = bufio.NewReader(&d.payload)
	d.flate = flate.NewReader(d.in)
	return d
}

// begin starts a message. frames must return its payload, and then io.EOF.
func (d *decompressor) begin(frames io.Reader) {
	d.payload = payloadWithTail{frames, deflateTail}
	d.in.Reset(&d.payload)
	d.restart()
}

func (d *decompressor) restart() {
	_ = d.flate.(flate.Resetter).Reset(d.in, nil) // never fails
	d.afterFinal = false
}

// Read returns io.EOF only after it has read the whole payload. It can return 0 and nil.
func (d *decompressor) Read(p []byte) (int, error) {
	if d.afterFinal {
		_, err := d.in.Peek(len(deflateTail) + 1) // io.EOF if only the tail is left
		if err != nil {
			return 0, err
		}
		d.restart()
	}
	n, err := d.flate.Read(p)
	if err == io.EOF { // the content must not wait for the rest of the payload
		d.afterFinal, err = true, nil
	}
	return n, err
}

// deflateTail has the four bytes that the sender removes from each message, and an empty final block.
const deflateTail = "\x00\x00\xff\xff" + "\x01\x00\x00\xff\xff"

// payloadWithTail reads the payload of a message, and then deflateTail.
type payloadWithTail struct {
	frames io.Reader // nil after the end of the payload
	tail   string    // the part that is not read yet
}

func (r *payloadWithTail) Read(p []byte) (n int, err error) {
	// An empty frame or a ping gives no bytes, and package bufio fails after 100 such reads.
	for r.frames != nil && n == 0 && err == nil {
		n, err = r.frames.Read(p)
		if err == io.EOF {
			r.frames, err = nil, nil
		}
	}
	if n > 0 || err != nil {
		return n, err
	}
	if r.tail == "" {
		return 0, io.EOF
	}
	n = copy(p, r.tail)
	r.tail = r.tail[n:]
	return n, nil
}
