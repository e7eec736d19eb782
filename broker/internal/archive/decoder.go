package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"

	"github.com/klauspost/compress/s2"
)

// Status is the result of [Decoder.Step].
type Status int

const (
	Working    Status = iota // the decoder has input for another step
	NeedsInput               // the decoder has used all input
	Done                     // the archive has ended, or there was an error
)

// Decoder decodes an archive that arrives in chunks, in steps that its target ends. The readers
// for S2 and tar cannot return in the middle of their input, so they run in a coroutine.
type Decoder struct {
	target     Target
	stream     string
	maxPayload int

	resume func() (Status, bool)
	stop   func()
	yield  func(Status) bool

	input   []byte
	ended   bool // there is no input after input
	closed  bool
	summary Summary
	err     error

	lastMessage   uint64 // its sequence
	consumerBytes int64
	buffer        bytes.Buffer // see read
	bufferMemory  int64        // the size of buffer for which UseMemory was called
}

const (
	// bytesPerWork is the number of bytes that are decoded or encoded in one unit of work.
	bytesPerWork = 64
	// callWork is the work for a call of the target, apart from the work that the target counts itself.
	callWork = 8
	// elementWork is the work for one message in the state of a consumer.
	elementWork = 4
	// blockSize is the length of text that is compressed or read at once, in bytes.
	blockSize = 256 << 10
	// maxFirstBlock is the longest start of an S2 stream up to the end of its first block, in bytes.
	maxFirstBlock = 5 << 20
)

var (
	errTruncated = errors.New("unexpected end: the backup is incomplete")
	errClosed    = errors.New("the decoder was closed")
)

// NewDecoder returns a decoder for the backup of a stream. maxPayload limits the payload of each
// message, in bytes. The caller must call Close.
func NewDecoder(target Target, stream string, maxPayload int) *Decoder {
	d := &Decoder{target: target, stream: stream, maxPayload: maxPayload}
	d.resume, d.stop = iter.Pull(func(yield func(Status) bool) {
		d.yield = yield
		d.err = explain(d.decode())
	})
	return d
}

// Feed sets the input for the next steps. Call it first, and after each step that needs input. An
// empty chunk ends the input.
func (d *Decoder) Feed(chunk []byte) { d.input, d.ended = chunk, len(chunk) == 0 }

// Step decodes a part of the input, and calls the target.
func (d *Decoder) Step() Status {
	if status, ok := d.resume(); ok {
		return status
	}
	return Done
}

// Result returns the result after Step has returned Done. An error of the target is wrapped.
func (d *Decoder) Result() (Summary, error) { return d.summary, d.err }

// Close frees the decoder. The target is not called any more.
func (d *Decoder) Close() { d.stop() }

func (d *Decoder) decode() error {
	compressed := &io.LimitedReader{R: readFunc(d.readInput), N: maxFirstBlock}
	r := bufio.NewReader(d.metered(s2.NewReader(compressed)))
	start, err := r.Peek(len(magic))
	switch {
	case err != nil && compressed.N == 0:
		return errors.New("snapshot format not detected within size limit")
	case err != nil:
		return err
	}
	compressed.N = math.MaxInt64
	if string(start) == magic {
		return d.readEntries(r)
	}
	return d.readFiles(r)
}

// explain replaces the errors of the libraries by errors that name the cause.
func explain(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errTruncated
	case errors.Is(err, s2.ErrCorrupt), errors.Is(err, s2.ErrCRC), errors.Is(err, s2.ErrUnsupported):
		return fmt.Errorf("the backup is damaged or incomplete: %w", err)
	}
	return err
}

// pause ends the current step. It returns when the next one begins.
func (d *Decoder) pause(status Status) error {
	if d.closed || !d.yield(status) {
		d.closed = true
		return errClosed
	}
	return nil
}

// spend counts work, and pauses if the step has done enough.
func (d *Decoder) spend(work int) error {
	if d.closed || d.target.AddWork(work) {
		return d.pause(Working)
	}
	return nil
}

// workForBytes returns the work to decode or encode n bytes.
func workForBytes(n int) int { return (n + bytesPerWork - 1) / bytesPerWork }

// element must be called for each element in the state of a consumer, with its memory in bytes.
func (d *Decoder) element(memory int64) error {
	if err := d.spend(elementWork); err != nil {
		return err
	}
	return d.target.UseMemory(memory)
}

// maxConfig returns the limit for the configuration of a consumer, in bytes.
func (d *Decoder) maxConfig() int64 { return maxSmallFile + int64(d.maxPayload) }

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func (d *Decoder) readInput(p []byte) (int, error) {
	for len(d.input) == 0 {
		if d.ended {
			return 0, io.EOF
		}
		if err := d.pause(NeedsInput); err != nil {
			return 0, err
		}
	}
	n := copy(p, d.input)
	d.input = d.input[n:]
	return n, d.spend(workForBytes(n))
}

// metered returns a reader that counts its output as work. A short input can have a long output.
func (d *Decoder) metered(r io.Reader) io.Reader {
	return readFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if err == nil {
			err = d.spend(workForBytes(n))
		}
		return n, err
	})
}

// read returns the next size bytes, which are valid until the next call. The buffer grows only when
// the bytes arrive, because size may be wrong.
func (d *Decoder) read(r io.Reader, size int64) ([]byte, error) {
	d.buffer.Reset()
	for size > 0 {
		n := int(min(size, blockSize))
		d.buffer.Grow(n)
		part := d.buffer.AvailableBuffer()[:n]
		if _, err := io.ReadFull(r, part); err != nil {
			return nil, err
		}
		d.buffer.Write(part)
		size -= int64(n)
	}
	return d.buffer.Bytes(), nil
}

// readFile is like read, for a file with a limit for its size.
func (d *Decoder) readFile(r io.Reader, name string, size, limit int64) ([]byte, error) {
	if size > limit {
		return nil, errTooLarge(name, size, limit)
	}
	if size > max(maxSmallFile, d.bufferMemory) {
		if err := d.target.UseMemory(size - d.bufferMemory); err != nil {
			return nil, err
		}
		d.bufferMemory = size
	}
	return d.read(r, size)
}

func errTooLarge(name string, size, limit int64) error {
	return fmt.Errorf("%.300q has %d bytes, the limit is %d", name, size, limit)
}

// countConsumerFile returns an error if the data of a consumer exceeds a limit.
func (d *Decoder) countConsumerFile(name string, size int64) error {
	if size > maxConsumer {
		return errTooLarge(name, size, maxConsumer)
	}
	if d.consumerBytes += size; d.consumerBytes > maxConsumers {
		return fmt.Errorf("the consumers have more than %d bytes", maxConsumers)
	}
	return nil
}

// checkSizes returns an error if a part of a message is too long.
func (d *Decoder) checkSizes(seq, subject, header, payload uint64) error {
	switch {
	case subject > MaxSubject:
		return fmt.Errorf("message sequence %d exceeds maximum subject size", seq)
	case header > maxHeader:
		return fmt.Errorf("message sequence %d exceeds maximum header size", seq)
	case payload > uint64(d.maxPayload):
		return fmt.Errorf("message sequence %d exceeds maximum payload size", seq)
	}
	return nil
}

// message checks a message and passes it to the target.
func (d *Decoder) message(m *Message) error {
	switch {
	case m.Seq <= d.lastMessage:
		return fmt.Errorf("message sequence %d out of order", m.Seq)
	case len(m.Subject) == 0 || bytes.ContainsAny(m.Subject, " \t\r\n"): // it would break the protocol line of a delivery
		return fmt.Errorf("message sequence %d has an invalid subject", m.Seq)
	case m.Time < 0:
		return fmt.Errorf("message sequence %d has an invalid time", m.Seq)
	}
	if err := d.useSeq(m.Seq); err != nil {
		return err
	}
	d.lastMessage = m.Seq
	if err := d.target.Message(m); err != nil {
		return err
	}
	return d.spend(callWork)
}

// useSeq records that the stream has used a sequence.
func (d *Decoder) useSeq(seq uint64) error {
	if seq > MaxSeq {
		return fmt.Errorf("sequence %d is too high", seq)
	}
	d.summary.LastSeq = max(d.summary.LastSeq, seq)
	return nil
}

// delete deletes the messages with from <= sequence < end.
func (d *Decoder) delete(from, end uint64) error {
	for end = min(end, d.lastMessage+1); from < end; {
		from = d.target.Delete(from, end)
		if err := d.spend(callWork); err != nil {
			return err
		}
	}
	return nil
}

// consumer passes a consumer to the target.
func (d *Decoder) consumer(c *Consumer) error {
	if err := d.target.Consumer(c); err != nil {
		return fmt.Errorf("failed to add consumer %.300q: %w", c.Name, err)
	}
	return d.spend(16*callWork + len(c.Config)/8) // the target decodes and checks the configuration
}
