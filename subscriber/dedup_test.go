package subscriber

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

func TestRepeats(t *testing.T) {
	r := newRecentIDs(options{dropRepeats: true, maxIDs: 3, idWindow: time.Minute})
	now := time.Now()
	for _, step := range []struct {
		after time.Duration
		id    string
		want  bool
	}{
		{0, "a", false},
		{time.Second, "a", true},
		{time.Second, "b", false},
		{time.Second, "", false}, // an empty identifier is one, too
		{time.Second, "", true},
		{time.Second, "a", true},
		{time.Second, "c", false}, // a, the oldest, makes room
		{time.Second, "b", true},
		{time.Second, "a", false},
		{time.Second, "b", false},
		{59 * time.Second, "b", true},
		{time.Second, "b", false}, // a repeat does not prolong
	} {
		now = now.Add(step.after)
		if got := r.checkAndAdd([]byte(step.id), now); got != step.want {
			t.Errorf("%+v: %v", step, got)
		}
	}
	if newRecentIDs(options{}) != nil {
		t.Error("there is a list of IDs without the option DropRepeats")
	}
}

// recentIDs must behave like a simple list.
func TestRepeatsAgainstAModel(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		limit, window := 1+rng.IntN(40), time.Duration(1+rng.IntN(100))
		r := newRecentIDs(options{dropRepeats: true, maxIDs: limit, idWindow: window})
		var model []idTime
		now := time.Now()
		for range 2000 {
			now = now.Add(time.Duration(rng.IntN(4)))
			id := fmt.Sprint(rng.IntN(60))
			for len(model) > 0 && now.Sub(model[0].addedAt) >= window {
				model = model[1:]
			}
			want := false
			for _, s := range model {
				want = want || s.id == id
			}
			if !want {
				if len(model) == limit {
					model = model[1:]
				}
				model = append(model, idTime{id, now})
			}
			if got := r.checkAndAdd([]byte(id), now); got != want || len(r.ids) != len(model) || len(r.ring) > limit {
				t.Fatalf("seed %d: %s is a repeat: %v, want %v; %d kept, want %d", seed, id, got, want, len(r.ids), len(model))
			}
		}
	}
}

func TestPartsOfASplitMessageAreNoRepeats(t *testing.T) {
	const generated = "01234567-89ab-8cde-8000-000001234567"
	o := options{dropRepeats: true, maxIDs: 10, idWindow: time.Hour, maxMessages: 1}
	q := newMsgQueue(o)
	for _, step := range []struct {
		id, data string
		want     bool
	}{{generated, "a", false}, {generated, "b", false}, {generated, "a", true}, {"7", "a", false}, {"7", "b", true}} {
		header := "NATS/1.0\r\nNats-Msg-Id: " + step.id + "\r\n\r\n"
		s := &Subscription{subscriber: new(Subscriber), opts: o}
		s.collect(&wire.Op{Subject: []byte("items"), HeaderLen: len(header), Content: []byte(header + step.data + "\r\n")}, false)
		b := s.readBatch.blocks[0]
		_, _, _, data := b.parts(0)
		clear(data) // with Durable, the handler can change the data before the ID is added
		isRepeat := q.checkAndAddID(b, 0)
		if isRepeat != step.want {
			t.Errorf("%+v: got %v", step, isRepeat)
		}
	}
}
