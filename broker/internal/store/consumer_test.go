package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// consumerUser uses the consumers of a stream like package jetstream. The state of a consumer is the
// concatenation of its changes.
type consumerUser struct {
	stream          *Stream
	configs, states map[string]string
	freezes         int // calls of the functions for SaveInSteps
	missingParts    int // calls of EncodePart that are still to come
}

func (u *consumerUser) put(name, config string) {
	u.stream.PutConsumer(name, []byte(config))
	u.configs[name] = config
}

func (u *consumerUser) attach(name string) {
	c := u.stream.Consumer(name)
	c.Restore(func() []byte { return []byte(u.states[name]) })
	c.SaveInSteps(func() Frozen {
		u.freezes++
		u.missingParts++
		state := u.states[name]
		return Frozen{Steps: 1, EncodePart: func() { u.missingParts-- }, State: func() Parts { return Parts{[]byte(state)} }}
	})
}

func (u *consumerUser) addChange(name, change string) {
	u.states[name] += change
	u.stream.AddChange(u.stream.Consumer(name), []byte(change), true)
}

func (u *consumerUser) remove(name string) {
	u.stream.RemoveConsumer(name)
	delete(u.configs, name)
	delete(u.states, name)
}

// changeAll makes a random change to each consumer, and adds one.
func (u *consumerUser) changeAll(r *rand.Rand) {
	u.put(fmt.Sprint("new", r.Int()), "new")
	for _, name := range slices.Sorted(maps.Keys(u.configs)) {
		switch r.IntN(20) {
		case 0:
			u.remove(name)
		case 1, 2:
			u.remove(name)
			u.put(name, "again")
			u.attach(name)
			u.addChange(name, "+again")
		case 3, 4:
			u.put(name, fmt.Sprint(r.IntN(100)))
		case 5, 6:
			u.attach(name)
		default:
			u.addChange(name, fmt.Sprint("+", r.IntN(100)))
		}
	}
}

// newConsumerUser returns a stream with n consumers, whose store is about to start a checkpoint. A third
// of the consumers is not attached.
func newConsumerUser(t *testing.T, d *disk, n int) *consumerUser {
	cfg := small(d)
	cfg.JournalSize = 1 << 20
	s := mustOpen(t, cfg)
	u := &consumerUser{stream: s.Create("A", Limits{}, nil), configs: map[string]string{}, states: map[string]string{}}
	for i := range n {
		name := fmt.Sprint("c", i)
		if u.put(name, "first"); i%3 > 0 {
			u.attach(name)
		}
		u.addChange(name, "+first")
	}
	mustCommit(t, s)
	s.wantsCheckpoint = true
	u.addChange("c0", "+second")
	return u
}

// A checkpoint freezes many consumers in several calls of Take, and a few in one.
func TestConsumersAreFrozenInSteps(t *testing.T) {
	for _, n := range []int{consumersPerBlock, 10 * consumersPerBlock} {
		u := newConsumerUser(t, newDisk(rand.New(rand.NewPCG(1, 1))), n)
		s := u.stream.store
		for step := 0; step == 0 || s.preparing != nil; step++ {
			before := u.freezes
			if mustCommit(t, s); u.freezes-before > consumersPerBlock {
				t.Fatalf("one step has frozen %d of %d consumers", u.freezes-before, n)
			}
			if n == consumersPerBlock && u.stream.changed {
				t.Fatalf("the snapshot of %d consumers needs a second step", n)
			}
		}
		if want := 2 * n / 3; u.freezes != want || u.missingParts != 0 {
			t.Errorf("%d consumers were frozen, want %d; %d parts are not encoded", u.freezes, want, u.missingParts)
		}
	}
}

// Consumers change between the steps of a checkpoint. The store has all changes after a power loss at any
// step, and after the checkpoint has removed the journal file.
func TestConsumersChangeDuringCheckpoint(t *testing.T) {
	for _, end := range []string{"power loss", "close", "finish", "reclaim", "remove stream"} {
		for steps, preparing := 1, true; preparing; steps++ {
			r := rand.New(rand.NewPCG(1, uint64(steps)))
			d := newDisk(r)
			u := newConsumerUser(t, d, 16*consumersPerBlock)
			s := u.stream.store
			mustCommit(t, s)
			for range steps {
				u.changeAll(r)
				mustCommit(t, s)
			}
			if preparing = u.stream.frozen != nil; !preparing && steps == 1 {
				t.Fatal("the checkpoint has too few steps")
			}
			switch end {
			case "close":
				u.changeAll(r)
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
			case "reclaim":
				u.changeAll(r)
				s.discard(garbage{file: "unused"}, 1)
				s.ReclaimAtOnce(true)
				if mustCommit(t, s); s.preparing != nil {
					t.Fatal("the checkpoint is not finished")
				}
			case "remove stream":
				s.Remove(u.stream)
				mustCommit(t, s)
			}
			for s.preparing != nil && (end == "finish" || end == "remove stream") {
				mustCommit(t, s)
			}
			st := mustOpen(t, small(d.restart())).Streams()["A"]
			if (st == nil) != (end == "remove stream") {
				t.Fatalf("%s after %d steps: the stream exists: %v", end, steps, st != nil)
			}
			if st == nil {
				continue
			}
			if (end == "finish" || end == "reclaim") && (st.savedPosition == 0 || u.missingParts != 0) {
				t.Fatalf("%s after %d steps: saved at %d, %d parts are not encoded", end, steps, st.savedPosition, u.missingParts)
			}
			if have := st.Consumers(); !slices.Equal(have, slices.Sorted(maps.Keys(u.configs))) {
				t.Fatalf("%s after %d steps: wrong consumers %v", end, steps, have)
			}
			for name, config := range u.configs {
				c := st.Consumer(name)
				state, changes := c.Restore(nil)
				if have := string(state) + string(slices.Concat(changes...)); have != u.states[name] || string(c.Config()) != config {
					t.Fatalf("%s after %d steps: %s has %s and %q, want %s and %q", end, steps, name, c.Config(), have, config, u.states[name])
				}
			}
		}
	}
}

// consumersPerBlock is the number of consumers that the smallest step of a checkpoint freezes.
const consumersPerBlock = blockSize / freezeWork
