package websocket

import (
	"bufio"
	"bytes"
	"compress/flate"
	"io"
	"sync"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsflate"
	"github.com/gobwas/ws/wsutil"
)

// inflater reads the content of a client's messages if compression was negotiated. A client may
// then still send some messages uncompressed. If compression was not negotiated, unframer reads the
// messages.
type inflater struct {
	frames     wsutil.Reader
	control    func(op ws.OpCode, payload []byte) error // handles a control frame, such as a ping
	compressed wsflate.MessageState                     // whether the message in progress is compressed
	flate      *decompressor                            // nil until the first compressed message
	message    io.Reader                                // the message in progress, nil between two messages
}

func newInflater(in io.Reader, control func(ws.OpCode, []byte) error) *inflater {
	r := &inflater{control: control}
	// OnIntermediate gets the control frames that arrive between the frames of one message.
	r.frames = wsutil.Reader{
		Source: bufio.NewReader(in), State: ws.StateServerSide | ws.StateExtended,
		Extensions: []wsutil.RecvExtension{r}, OnIntermediate: r.handleControl,
	}
	return r
}

// UnsetBits implements wsutil.RecvExtension. It handles the header bit that marks a compressed
// message.
func (r *inflater) UnsetBits(h ws.Header) (ws.Header, error) {
	h, err := r.compressed.UnsetBits(h)
	if err == nil && h.Rsv != 0 { // the other two reserved bits must not be set
		err = ws.ErrProtocolNonZeroRsv
	}
	return h, err
}

// Read returns the content of the messages, without frames and compression.
func (r *inflater) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if r.message == nil {
			err = r.next()
			continue
		}
		if n, err = r.message.Read(p); err == io.EOF { // the end of this message, not of the input
			r.message, err = nil, nil
		}
	}
	return n, err
}

// next reads the header of the next frame and sets message. For a control frame, such as a ping,
// next only calls control.
func (r *inflater) next() error {
	header, err := r.frames.NextFrame()
	switch {
	case err != nil:
		return err
	case header.OpCode.IsControl():
		return r.handleControl(header, &r.frames)
	case !r.compressed.IsCompressed():
		r.message = &r.frames
		return nil
	case r.flate == nil:
		r.flate = newDecompressor()
	}
	r.flate.begin(&r.frames)
	r.message = r.flate
	return nil
}

// handleControl reads the payload of a control frame, and calls control.
func (r *inflater) handleControl(header ws.Header, in io.Reader) error {
	payload, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	return r.control(header.OpCode, payload)
}

// declineInvalid returns a function that negotiates like negotiate, but declines an offer with an unknown, repeated or
// invalid parameter. The handshake then continues with the next offer, or without compression (RFC 7692, section 7).
func declineInvalid[Option any](negotiate func(Option) (Option, error)) func(Option) (Option, error) {
	return func(offer Option) (declined Option, _ error) {
		accepted, err := negotiate(offer)
		if err != nil {
			return declined, nil
		}
		return accepted, nil
	}
}

// minCompressSize is the minimum size of a message that is compressed, in bytes. Compressing a smaller one
// costs more than it saves.
const minCompressSize = 512

// deflater compresses one message at a time. It uses about a megabyte of memory.
type deflater struct {
	out    bytes.Buffer
	writer *wsflate.Writer
}

var deflaters = sync.Pool{New: func() any {
	d := new(deflater)
	d.writer = wsflate.NewWriter(&d.out, func(w io.Writer) wsflate.Compressor {
		c, _ := flate.NewWriter(w, flate.BestSpeed) // fails only for an unknown level
		return c
	})
	return d
}}

// compress returns the message p, compressed, as one frame. The result is a copy: writing it may take long,
// and meanwhile other messages can use the deflater.
func compress(p []byte) *frameBuffer {
	d := deflaters.Get().(*deflater)
	defer deflaters.Put(d)
	d.out.Reset()
	d.writer.Reset(&d.out)
	_, _ = d.writer.Write(p) // a bytes.Buffer takes everything
	_ = d.writer.Flush()
	f := ws.NewBinaryFrame(d.out.Bytes())
	f.Header.Rsv = ws.Rsv(true, false, false) // marks a compressed message
	return newFrameBuffer(f)
}
