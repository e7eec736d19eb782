package archive

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/klauspost/compress/s2"
)

// The current format begins with magic. Each entry has five varints and three texts:
//
//	length of the name, time (signed), sequence, length of the header, length of the payload
//	name, header, payload
//
// The first entry is stateName, with the stream's state as JSON. An entry for each consumer follows.
// Then each message has an entry, whose name is the subject. The last entry is five zeros.
const (
	magic          = "NATSARC1"
	stateName      = "state.json"
	consumerPrefix = "consumers/"
)

// Writer writes an archive into memory, from where the caller takes it in chunks. Writes to memory
// do not fail.
type Writer struct {
	out  bytes.Buffer
	s2   *s2.Writer
	head []byte
	now  int64
}

// NewWriter begins an archive. state is the stream's state as in the API, as JSON. The caller must
// add as many consumers as it states, and then the messages. now is in nanoseconds since 1970.
func NewWriter(state []byte, now int64) *Writer {
	w := &Writer{now: now}
	w.s2 = s2.NewWriter(&w.out, s2.WriterConcurrency(1), s2.WriterBlockSize(blockSize)) // starts no goroutine
	_, _ = w.s2.Write([]byte(magic))
	w.Message(&Message{Time: now, Subject: []byte(stateName), Payload: state})
	return w
}

// Consumer adds the next part of a consumer. work is in the unit of the store's meter. Until done is
// true, the caller must not add anything else, nor change the entry.
func (w *Writer) Consumer(c *ConsumerEntry) (work int, done bool) {
	if c.unwritten == nil {
		size := 0
		c.unwritten = c.text()
		for _, part := range c.unwritten {
			size += len(part)
		}
		w.beginEntry(&Message{Time: w.now, Subject: []byte(consumerPrefix + c.name)}, size)
	}
	n, _ := w.s2.Write(c.unwritten[0])
	c.unwritten = c.unwritten[1:]
	return workForBytes(n), len(c.unwritten) == 0
}

// Message adds a message.
func (w *Writer) Message(m *Message) {
	w.beginEntry(m, len(m.Payload))
	_, _ = w.s2.Write(m.Payload)
}

// beginEntry writes an entry up to its payload.
func (w *Writer) beginEntry(m *Message, payloadLen int) {
	b := binary.AppendUvarint(w.head[:0], uint64(len(m.Subject)))
	b = binary.AppendVarint(b, m.Time)
	b = binary.AppendUvarint(b, m.Seq)
	b = binary.AppendUvarint(b, uint64(len(m.Header)))
	w.head = binary.AppendUvarint(b, uint64(payloadLen))
	for _, part := range [...][]byte{w.head, m.Subject, m.Header} {
		_, _ = w.s2.Write(part)
	}
}

// End ends the archive.
func (w *Writer) End() {
	w.Message(&Message{})
	_ = w.s2.Close()
}

// Len returns the number of bytes that Take can return.
func (w *Writer) Len() int { return w.out.Len() }

// Take removes and returns up to n bytes. They are valid until the next call of a method.
func (w *Writer) Take(n int) []byte { return w.out.Next(n) }

// entryHead has the varints of an entry.
type entryHead struct {
	name, seq, header, payload uint64
	time                       int64
}

func readEntryHead(r *bufio.Reader) (h entryHead, err error) {
	unsigned := func() (n uint64) {
		if err == nil {
			n, err = binary.ReadUvarint(r)
		}
		return n
	}
	if h.name = unsigned(); err == nil {
		h.time, err = binary.ReadVarint(r)
	}
	h.seq, h.header, h.payload = unsigned(), unsigned(), unsigned()
	return h, err
}

// readEntryName reads the start of an entry that is not a message. It returns the size of the rest.
func (d *Decoder) readEntryName(r *bufio.Reader) (name string, size int64, err error) {
	h, err := readEntryHead(r)
	if err != nil {
		return "", 0, err
	}
	if h.name > MaxSubject || h.header > 0 || h.payload > math.MaxInt64 {
		return "", 0, errors.New("unexpected content: expected the state or a consumer")
	}
	b, err := d.read(r, int64(h.name))
	return string(b), int64(h.payload), err
}

// readEntries decodes an archive in the current format.
func (d *Decoder) readEntries(r *bufio.Reader) error {
	_, _ = r.Discard(len(magic)) // the caller has seen it
	consumers, err := d.readState(r)
	for ; consumers > 0 && err == nil; consumers-- {
		err = d.readConsumer(r)
	}
	if err != nil {
		return err
	}
	for m := new(Message); ; {
		h, err := readEntryHead(r)
		switch {
		case err != nil:
			return err
		case h == entryHead{}:
			return nil
		case h.seq == 0:
			return errors.New("expected message sequence")
		}
		if err := d.checkSizes(h.seq, h.name, h.header, h.payload); err != nil {
			return err
		}
		b, err := d.read(r, int64(h.name+h.header+h.payload))
		if err != nil {
			return err
		}
		*m = Message{h.seq, h.time, b[:h.name], b[h.name:][:h.header], b[h.name+h.header:]}
		if err := d.message(m); err != nil {
			return err
		}
	}
}

// readState reads the first entry, and returns the number of consumers.
func (d *Decoder) readState(r *bufio.Reader) (consumers int, err error) {
	name, size, err := d.readEntryName(r)
	if err != nil {
		return 0, err
	}
	if name != stateName {
		return 0, errors.New("expected state.json first")
	}
	text, err := d.readFile(r, name, size, maxSmallFile)
	if err != nil {
		return 0, err
	}
	var state struct {
		Messages  uint64 `json:"messages"`
		Bytes     uint64 `json:"bytes"`
		First     uint64 `json:"first_seq"`
		Last      uint64 `json:"last_seq"`
		Consumers int    `json:"consumer_count"`
	}
	if err := json.Unmarshal(text, &state); err != nil {
		return 0, fmt.Errorf("error in state.json: %w", err)
	}
	if err := d.useSeq(state.Last); err != nil {
		return 0, err
	}
	d.lastMessage = max(state.First, 1) - 1
	switch {
	case state.Consumers < 0:
		return 0, errors.New("invalid stream state: negative consumer count")
	case state.First == 0 && state.Last > 0, d.lastMessage > state.Last, d.lastMessage == state.Last && state.Messages > 0:
		return 0, errors.New("invalid stream state: inconsistent message count or sequence range")
	case state.Messages > state.Last-d.lastMessage:
		return 0, errors.New("invalid stream state: message count exceeds sequence range")
	}
	return state.Consumers, d.target.Reserve(state.Bytes, state.Consumers)
}

func (d *Decoder) readConsumer(r *bufio.Reader) error {
	entry, size, err := d.readEntryName(r)
	if err != nil {
		return err
	}
	name, ok := strings.CutPrefix(entry, consumerPrefix)
	if !ok {
		return fmt.Errorf("expected consumer, found %.300q", entry)
	}
	if err := d.countConsumerFile(entry, size); err != nil {
		return err
	}
	c, text := &Consumer{Name: name}, &io.LimitedReader{R: r, N: size}
	err = newConsumerDecoder(text, d.maxConfig(), d.element).decode(c)
	switch {
	case text.N > 0 && (err == nil || errors.Is(err, errEndOfJSON)):
		return errTruncated
	case err != nil:
		return fmt.Errorf("failed to decode consumer %.300q state: %w", name, err)
	case c.Config == nil || string(c.Config) == "null":
		return fmt.Errorf("consumer %.300q is missing config", name)
	case c.State == nil:
		return fmt.Errorf("consumer %.300q is missing state", name)
	}
	return d.consumer(c)
}
