package consumer

import "vigil/broker/internal/shrink"

// deliveryTable maps sequences to deliveries. A map of pointers would need an allocation for each
// message, and the garbage collector would follow a million pointers while all streams wait for a CPU.
type deliveryTable struct {
	// slots has the position of each delivery in blocks. The positions have no gaps, so the unused blocks are the last ones.
	slots  shrink.Map[uint64, int]
	blocks []*[deliveryBlockLen]deliverySlot
}

type deliverySlot struct {
	seq      uint64
	delivery delivery
}

const deliveryBlockLen = 16

func (t *deliveryTable) at(slot int) *deliverySlot {
	return &t.blocks[slot/deliveryBlockLen][slot%deliveryBlockLen]
}

// get returns a delivery, or nil. The result is valid until any delivery is removed.
func (t *deliveryTable) get(seq uint64) *delivery {
	if slot, ok := t.slots.Lookup(seq); ok {
		return &t.at(slot).delivery
	}
	return nil
}

// add adds a sequence that the table does not have.
func (t *deliveryTable) add(seq uint64, d delivery) *delivery {
	slot := t.slots.Len()
	if slot == len(t.blocks)*deliveryBlockLen {
		t.blocks = append(t.blocks, new([deliveryBlockLen]deliverySlot))
	}
	t.put(slot, deliverySlot{seq, d})
	return &t.at(slot).delivery
}

func (t *deliveryTable) put(slot int, content deliverySlot) {
	*t.at(slot) = content
	t.slots.Set(content.seq, slot)
}

// remove removes a sequence that the table has. The last delivery takes its slot.
func (t *deliveryTable) remove(seq uint64) {
	last := t.at(t.slots.Len() - 1)
	t.put(t.slots.Get(seq), *last)
	t.slots.Delete(seq)
	if n := len(t.blocks); shrink.IsSparse(t.slots.Len(), n*deliveryBlockLen) {
		t.blocks[n-1] = nil
		t.blocks = shrink.Slice(t.blocks[:n-1])
	}
}
