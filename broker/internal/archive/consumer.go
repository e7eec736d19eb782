package archive

import (
	"encoding/json"
	"errors"
	"time"
)

// Consumer is a consumer of a stream, with the JSON fields of its entry.
type Consumer struct {
	Name   string          `json:"-"`
	Config json.RawMessage `json:"config"` // as in the API
	State  *ConsumerState  `json:"state"`
	Extra  Extra           `json:"vigil,omitzero"`
}

// ConsumerState is the state of a consumer in the form of nats-server.
type ConsumerState struct {
	Delivered SequencePair `json:"delivered"`
	AckFloor  SequencePair `json:"ack_floor"`
	// Pending has the unacked messages, by sequence.
	Pending map[uint64]Pending `json:"pending,omitempty"`
	// Redelivered has the number of deliveries after the first one, by sequence. It also has the
	// messages that have reached max_deliver, which are not in Pending.
	Redelivered map[uint64]uint64 `json:"redelivered,omitempty"`
}

// SequencePair has the number of a delivery and the sequence of its message.
type SequencePair struct {
	Consumer uint64 `json:"consumer_seq"`
	Stream   uint64 `json:"stream_seq"`
}

// Pending is an unacked message.
type Pending struct {
	Sequence  uint64 // number of the first delivery
	Timestamp int64  // start of the wait for the ack, in nanoseconds since 1970
}

// Extra has the parts of a consumer that nats-server's entries do not have. nats-server ignores it.
type Extra struct {
	Created time.Time `json:"created,omitzero"`
	// NextSeq is the first sequence that the consumer has not examined. Selected has the messages
	// that it delivers before that one.
	NextSeq  uint64   `json:"next_seq,omitempty"`
	Selected []uint64 `json:"selected,omitempty"`
	// Unreceived has the messages in Pending that have not reached a subscriber yet.
	Unreceived []uint64 `json:"unreceived,omitempty"`
}

// parseConfigFile reads the file meta.inf of a consumer. It is the configuration with two more fields.
func (c *Consumer) parseConfigFile(text []byte) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	if created := fields["Created"]; created != nil {
		if err := json.Unmarshal(created, &c.Extra.Created); err != nil {
			return err
		}
	}
	delete(fields, "Created")
	delete(fields, "Name")
	c.Config, _ = json.Marshal(fields) // they were decoded from JSON
	return nil
}

// parseStateFile reads the file o.dat of a consumer. After fileMagic and the version, it has varints:
//
//	ack floor and last delivery: consumer sequence and stream sequence of each
//	number of unacked messages; if there are some: a time in seconds
//	for each: sequence, consumer sequence (since version 2), difference to that time
//	number of redelivered messages; for each: sequence, number of redeliveries
//
// The sequences of messages are counted from the ack floor.
func (c *Consumer) parseStateFile(b []byte, element func(memory int64) error) error {
	f := fields{b: b}
	version := f.version(fileMagic, 2)
	floor := SequencePair{f.unsigned(), f.unsigned()}
	s := &ConsumerState{AckFloor: floor, Delivered: SequencePair{f.unsigned(), f.unsigned()},
		Pending: make(map[uint64]Pending), Redelivered: make(map[uint64]uint64)}
	if version == 1 { // it has the next delivery, counted from the ack floor
		s.Delivered.Consumer += max(floor.Consumer, 1) - 1
		s.Delivered.Stream += max(floor.Stream, 1) - 1
	}
	if n := f.count(); n > 0 {
		for base := f.signed(); n > 0; n-- {
			if err := element(PendingMemory); err != nil {
				return err
			}
			if seq := floor.Stream + f.unsigned(); version == 1 {
				s.Pending[seq] = Pending{floor.Consumer + 1, (base + f.signed()) * int64(time.Second)}
			} else {
				s.Pending[seq] = Pending{floor.Consumer + f.unsigned(), (base - f.signed()) * int64(time.Second)}
			}
		}
	}
	if len(f.b) > 0 {
		for range f.count() {
			if err := element(SeqMemory); err != nil {
				return err
			}
			seq := floor.Stream + f.unsigned()
			s.Redelivered[seq] = f.unsigned()
		}
	}
	if f.damaged {
		return errors.New("its state is damaged")
	}
	c.State = s
	return nil
}
