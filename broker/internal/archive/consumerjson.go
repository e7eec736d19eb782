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

// consumerDecoder accepts the same input as json.Unmarshal. It calls spend for each element.
type consumerDecoder struct {
	*json.Decoder
	spend func(work int) error
}

var errEndOfJSON = errors.New("unexpected end of JSON input")

// decode reads a consumer, and then the end of the input.
func (d consumerDecoder) decode(c *Consumer) error {
	_, err := d.object(func(key string) error {
		switch key {
		case "config":
			return d.Decode(&c.Config)
		case "state":
			return d.state(c)
		case "vigil":
			return d.extra(&c.Extra)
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
	present, err := d.object(func(key string) error {
		switch key {
		case "delivered":
			return d.Decode(&s.Delivered)
		case "ack_floor":
			return d.Decode(&s.AckFloor)
		case "pending":
			return decodeMap(d, s.Pending)
		case "redelivered":
			return decodeMap(d, s.Redelivered)
		}
		return d.skip()
	})
	if present {
		c.State = s
	}
	return err
}

func (d consumerDecoder) extra(x *Extra) error {
	_, err := d.object(func(key string) error {
		switch key {
		case "created":
			return d.Decode(&x.Created)
		case "next_seq":
			return d.Decode(&x.NextSeq)
		case "selected":
			return d.sequences(&x.Selected)
		case "unreceived":
			return d.sequences(&x.Unreceived)
		}
		return d.skip()
	})
	return err
}

func decodeMap[V any](d consumerDecoder, m map[uint64]V) error {
	_, err := d.object(func(key string) error {
		seq, err := strconv.ParseUint(key, 10, 64)
		if err != nil {
			return fmt.Errorf("%.100q is not a sequence", key)
		}
		var v V
		err = d.Decode(&v)
		m[seq] = v
		return err
	})
	return err
}

func (d consumerDecoder) sequences(seqs *[]uint64) error {
	_, err := d.list('[', func() error {
		*seqs = append(*seqs, 0)
		return d.Decode(&(*seqs)[len(*seqs)-1])
	})
	return err
}

func (d consumerDecoder) skip() error { return d.Decode(new(json.RawMessage)) }

// object reads an object, or null. value must read the value of each key, which is in lower case.
func (d consumerDecoder) object(value func(key string) error) (present bool, err error) {
	return d.list('{', func() error {
		token, err := d.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string) // Token refuses anything else here
		return value(strings.ToLower(key))
	})
}

// list reads an object or an array, or null. element must read each element.
func (d consumerDecoder) list(open json.Delim, element func() error) (present bool, err error) {
	switch token, err := d.Token(); {
	case err != nil, token == nil:
		return false, err
	case token != open:
		return false, fmt.Errorf("expected %v, found %.100q", open, fmt.Sprint(token))
	}
	for d.More() {
		if err := element(); err != nil {
			return true, err
		}
		if err := d.spend(elementWork); err != nil {
			return true, err
		}
	}
	_, err = d.Token()
	return true, err
}
