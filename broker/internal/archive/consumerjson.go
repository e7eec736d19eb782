package archive

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// The entry of a consumer is a [Consumer] as JSON. It can have tens of megabytes, and all streams
// would wait for json.Marshal or json.Unmarshal. So it is written and read element by element.

// ConsumerEntry collects the JSON text of a consumer for [Writer.Consumer].
type ConsumerEntry struct {
	name string
	// config is complete. state and extra lack their lists and the closing brace.
	config, state, extra                       []byte
	pending, redelivered, selected, unreceived elements
	unwritten                                  [][]byte // nil before the first call of Writer.Consumer
}

// NewConsumerEntry begins an entry. The maps and slices in c must be empty, and c.Extra.NextSeq must not be 0.
func NewConsumerEntry(c *Consumer) *ConsumerEntry {
	open := func(v any) []byte {
		text, _ := json.Marshal(v) // can always be encoded
		return text[:len(text)-1]
	}
	return &ConsumerEntry{name: c.Name, config: c.Config, state: open(c.State), extra: open(c.Extra)}
}

// AddPending adds an element to ConsumerState.Pending. The other methods are similar.
func (c *ConsumerEntry) AddPending(seq uint64, p Pending) {
	c.pending.add(`"%d":{"Sequence":%d,"Timestamp":%d}`, seq, p.Sequence, p.Timestamp)
}

func (c *ConsumerEntry) AddRedelivered(seq, n uint64) { c.redelivered.add(`"%d":%d`, seq, n) }
func (c *ConsumerEntry) AddSelected(seq uint64)       { c.selected.add("%d", seq) }
func (c *ConsumerEntry) AddUnreceived(seq uint64)     { c.unreceived.add("%d", seq) }

// text returns the JSON text, in parts.
func (c *ConsumerEntry) text() [][]byte {
	return slices.Concat(
		[][]byte{[]byte(`{"config":`), c.config, []byte(`,"state":`), c.state},
		c.pending.between(`,"pending":{`, "}"), c.redelivered.between(`,"redelivered":{`, "}"),
		[][]byte{[]byte(`},"vigil":`), c.extra},
		c.selected.between(`,"selected":[`, "]"), c.unreceived.between(`,"unreceived":[`, "]"),
		[][]byte{[]byte("}}")})
}

// elements is the text of a list with commas, in parts of about partSize bytes.
type elements [][]byte

const partSize = 32 << 10

func (e *elements) add(format string, args ...any) {
	if len(*e) == 0 {
		*e = append(*e, fmt.Appendf(nil, format, args...))
		return
	}
	if len((*e)[len(*e)-1]) >= partSize {
		*e = append(*e, make([]byte, 0, partSize+128))
	}
	last := &(*e)[len(*e)-1]
	*last = fmt.Appendf(append(*last, ','), format, args...)
}

// between returns the parts between two strings, or nothing for an empty list.
func (e elements) between(before, after string) [][]byte {
	if len(e) == 0 {
		return nil
	}
	return slices.Concat([][]byte{[]byte(before)}, e, [][]byte{[]byte(after)})
}

// consumerDecoder accepts the same input as json.Unmarshal, except for errImplausible.
type consumerDecoder struct {
	*json.Decoder
	// element is called before each element of a list or object is read, with its memory in bytes.
	element func(memory int64) error
}

var (
	errEndOfJSON = errors.New("unexpected end of JSON input")
	// errImplausible is for text that no server writes. Such text can compress so well that a
	// small archive takes much time and memory.
	errImplausible = errors.New("unexpected content")
)

// newConsumerDecoder returns a decoder that reads at most maxValue bytes for one element, because
// package json keeps all of them in memory.
func newConsumerDecoder(r io.Reader, maxValue int64, element func(memory int64) error) consumerDecoder {
	limited := &io.LimitedReader{R: r, N: maxValue}
	read := func(p []byte) (int, error) {
		if limited.N == 0 {
			return 0, fmt.Errorf("%w: a value has more than %d bytes", errImplausible, maxValue)
		}
		return limited.Read(p)
	}
	return consumerDecoder{json.NewDecoder(readFunc(read)), func(memory int64) error {
		limited.N = maxValue
		return element(memory)
	}}
}

// maxFields limits the fields of an object that is not a map. Servers write fewer than ten.
const maxFields = 64

// decode reads a consumer, and then the end of the input.
func (d consumerDecoder) decode(c *Consumer) error {
	_, err := d.fields(func(key string) error {
		switch key {
		case "config":
			return d.Decode(&c.Config)
		case "state":
			return d.state(c)
		case "vigil":
			return d.extra(c)
		}
		return d.skip()
	})
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errEndOfJSON
	}
	if err != nil {
		return err
	}
	switch _, err := d.Token(); err {
	case io.EOF:
		return nil
	case nil:
		return errors.New("unexpected text after the JSON object")
	default:
		return err
	}
}

func (d consumerDecoder) state(c *Consumer) error {
	s := &ConsumerState{Pending: make(map[uint64]Pending), Redelivered: make(map[uint64]uint64)}
	present, err := d.fields(func(key string) error {
		switch key {
		case "delivered":
			return d.Decode(&s.Delivered)
		case "ack_floor":
			return d.Decode(&s.AckFloor)
		case "pending":
			return decodeMap(d, s.Pending, PendingMemory)
		case "redelivered":
			return decodeMap(d, s.Redelivered, SeqMemory)
		}
		return d.skip()
	})
	if present {
		c.State = s
	}
	return err
}

func (d consumerDecoder) extra(c *Consumer) error {
	x := &c.Extra
	_, err := d.fields(func(key string) error {
		switch key {
		case "created":
			return d.Decode(&x.Created)
		case "next_seq":
			return d.Decode(&x.NextSeq)
		case "selected":
			return d.sequences(&x.Selected, key, func(seq uint64) bool { return len(x.Selected) == 0 || seq > x.Selected[len(x.Selected)-1] })
		case "unreceived":
			return d.sequences(&x.Unreceived, key, func(uint64) bool { return c.State != nil && len(x.Unreceived) < len(c.State.Pending) })
		}
		return d.skip()
	})
	return err
}

// decodeMap reads a map by sequences. memory is that of one element, in bytes.
func decodeMap[V any](d consumerDecoder, m map[uint64]V, memory int64) error {
	_, err := d.object(memory, func(key string) error {
		seq, err := strconv.ParseUint(key, 10, 64)
		if err != nil {
			return fmt.Errorf("%.100q is not a sequence", key)
		}
		if _, exists := m[seq]; exists {
			return fmt.Errorf("%w: sequence %d is repeated", errImplausible, seq)
		}
		var v V
		err = d.Decode(&v)
		m[seq] = v
		return err
	})
	return err
}

// sequences reads the list with the given name. mayFollow reports whether a sequence can be its next element.
func (d consumerDecoder) sequences(seqs *[]uint64, name string, mayFollow func(seq uint64) bool) error {
	_, err := d.list('[', SeqMemory, func() error {
		var seq uint64
		if err := d.Decode(&seq); err != nil {
			return err
		}
		if !mayFollow(seq) {
			return fmt.Errorf("%w: sequence %d in %q", errImplausible, seq, name)
		}
		*seqs = append(*seqs, seq)
		return nil
	})
	return err
}

func (d consumerDecoder) skip() error { return d.Decode(new(json.RawMessage)) }

// fields is like object, for a struct.
func (d consumerDecoder) fields(value func(key string) error) (present bool, err error) {
	n := 0
	return d.object(0, func(key string) error {
		if n++; n > maxFields {
			return fmt.Errorf("%w: an object has more than %d fields", errImplausible, maxFields)
		}
		return value(key)
	})
}

// object reads an object, or null. value must read the value of each key, which is in lower case.
func (d consumerDecoder) object(memory int64, value func(key string) error) (present bool, err error) {
	return d.list('{', memory, func() error {
		token, err := d.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string) // Token refuses anything else here
		return value(strings.ToLower(key))
	})
}

// list reads an object or an array, or null. read must read each element, which needs memory bytes.
func (d consumerDecoder) list(open json.Delim, memory int64, read func() error) (present bool, err error) {
	switch token, err := d.Token(); {
	case err != nil, token == nil:
		return false, err
	case token != open:
		return false, fmt.Errorf("expected %v, found %.100q", open, fmt.Sprint(token))
	}
	for d.More() {
		if err := d.element(memory); err != nil {
			return true, err
		}
		if err := read(); err != nil {
			return true, err
		}
	}
	_, err = d.Token()
	return true, err
}
