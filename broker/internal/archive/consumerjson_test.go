package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"testing"
	"time"
)

// randomEntry returns a consumer with up to n elements in each list, and the text of its entry.
func randomEntry(random *rand.Rand, n int) (*Consumer, []byte) {
	c := &Consumer{Config: json.RawMessage(`{"name":"c"}`), State: &ConsumerState{Delivered: SequencePair{random.Uint64(), 7}},
		Extra: Extra{Created: time.Unix(random.Int64N(1e9), 0).UTC(), NextSeq: 1 + random.Uint64N(9)}}
	entry := NewConsumerEntry(c)
	c.State.Pending, c.State.Redelivered = make(map[uint64]Pending), make(map[uint64]uint64)
	for range 4 * random.IntN(n) {
		switch seq := random.Uint64(); seq % 4 {
		case 0:
			c.State.Pending[seq] = Pending{random.Uint64(), random.Int64()}
			entry.AddPending(seq, c.State.Pending[seq])
		case 1:
			c.State.Redelivered[seq] = random.Uint64()
			entry.AddRedelivered(seq, c.State.Redelivered[seq])
		case 2:
			seq = uint64(len(c.Extra.Selected))<<32 | seq>>32 // they must rise
			c.Extra.Selected = append(c.Extra.Selected, seq)
			entry.AddSelected(seq)
		default:
			c.State.Pending[seq] = Pending{}
			entry.AddPending(seq, Pending{})
			c.Extra.Unreceived = append(c.Extra.Unreceived, seq)
			entry.AddUnreceived(seq)
		}
	}
	return c, bytes.Join(entry.text(), nil)
}

func decodeConsumer(text []byte) (c *Consumer, err error) {
	c = new(Consumer)
	return c, newConsumerDecoder(bytes.NewReader(text), 4096, func(int64) error { return nil }).decode(c)
}

func TestConsumerEntryIsLikePackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{1, 2, 2, 2, 3, 3, 10, 3000} {
		c, text := randomEntry(random, n)
		want, _ := json.Marshal(c)
		unmarshaled := new(Consumer)
		if err := json.Unmarshal(text, unmarshaled); err != nil {
			t.Fatalf("%v: %.300s", err, text)
		}
		decoded, err := decodeConsumer(want)
		if err != nil {
			t.Fatalf("%v: %.300s", err, want)
		}
		for _, c := range []*Consumer{unmarshaled, decoded} {
			if got, _ := json.Marshal(c); !bytes.Equal(got, want) {
				t.Errorf("got  %.300s\nwant %.300s", got, want)
			}
		}
	}
}

func FuzzConsumerDecoder(f *testing.F) {
	_, text := randomEntry(rand.New(rand.NewPCG(1, 3)), 4)
	for _, seed := range []string{string(text), string(text[:len(text)-1]), string(text) + "{}", "", "null", "[]", `{"State":null,"other":[1]}`,
		`{"state":{"pending":{"x":{}}}}`, `{"state":{"pending":{"1":null},"redelivered":[]}}`, `{"vigil":{"selected":[1,-1]}}`, `{"state":{]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		_, err := decodeConsumer(text)
		want := json.Unmarshal(text, new(Consumer))
		if err != nil && !errors.Is(err, errImplausible) && want == nil || err == nil && !json.Valid(text) {
			t.Errorf("%v; json.Unmarshal returns %v", err, want)
		}
	})
}
