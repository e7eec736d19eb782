package merge

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// host has a Set on two lines that answer at once.
type host struct {
	*Set[int, int]
	now time.Time
}

// newHost returns a host whose subscriptions are protected.
func newHost(subs int) *host {
	h := &host{Set: NewSet(func(int, *int) {}), now: epoch}
	for range subs {
		h.subscribe(Always)
	}
	for range 5 {
		h.compare(AlwaysScope)
	}
	return h
}

func (h *host) subscribe(l Lines) { h.Add(0, Kind{Lines: l}).Sent(Own, h.now) }

func (h *host) compare(scope Scope) Summary {
	h.now = h.now.Add(time.Second)
	h.Begin(Round{Scope: scope, HasSpare: true}, [2]liveness.Answers{{Sent: h.now}, {Sent: h.now}}, h.now)
	h.Cover(h.now)
	for _, s := range h.Awake() {
		if at := s.At(Spare); at.IsRequested && at.ConfirmedAt.IsZero() {
			s.Confirm(Spare, h.now)
		}
	}
	defer h.Finish()
	return h.Compare(h.now)
}

func (h *host) receive(sub int, key Key, from ...Side) {
	for _, side := range from {
		if _, needsKey := h.All()[sub].Classify(side, false); needsKey {
			h.All()[sub].Receive(side, key, 100, h.now)
		}
	}
}

func TestIdleSubscriptionsAreNotVisited(t *testing.T) {
	h := newHost(100)
	h.receive(7, 1, Own, Spare)
	if !h.TakeWoken() {
		t.Error("a message has not ended the rest")
	}
	for i, want := range []int{1, 1, 0} {
		if sum := h.compare(AlwaysScope); sum.Awake != want || sum.Protected != 100 {
			t.Errorf("comparison %d: %d are awake and %d protected, want %d and 100", i, sum.Awake, sum.Protected, want)
		}
	}
}

func TestRestChangesNoSummary(t *testing.T) {
	for seed := range uint64(20) {
		r, resting, full, scope := rand.New(rand.NewPCG(seed, 0)), newHost(5), newHost(5), AlwaysScope
		for step := range 1000 {
			change, sub, n := r.IntN(300), r.IntN(len(full.All())), r.IntN(3)
			for _, h := range []*host{resting, full} {
				switch {
				case change == 0:
					scope = AlwaysScope + Scope(n)
				case change == 1:
					h.DropSpare(h.now)
				case change < 5:
					h.subscribe(Lines(n))
				case change < 8 && sub > 0:
					h.Remove(h.All()[sub])
				case change < 12:
					h.receive(sub, Key(step), Side(n%2))
				case change < 60:
					h.receive(sub, Key(step), Own, Spare)
				}
			}
			full.WakeAll()
			got, want := resting.compare(scope), full.compare(scope)
			got.Awake = want.Awake
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, step %d:\ngot  %+v\nwant %+v", seed, step, got, want)
			}
		}
	}
}

func TestReceiveAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	h, key := newHost(1), Key(0)
	n := testing.AllocsPerRun(1000, func() {
		key += 2
		h.receive(0, key, Own, Spare)
		h.receive(0, key+1, Spare, Own)
	})
	if n > 0 {
		t.Errorf("%v allocations for two messages", n)
	}
}
