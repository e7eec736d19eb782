package consumer

// deliveryTable maps sequences to deliveries. A map of pointers would need an allocation for each
// message, and the garbage collector would follow a million pointers while all streams wait for a CPU.
type deliveryTable struct {
	// slots has the position of each delivery in blocks. free has the unused positions.
	slots  map[uint64]uint32
	blocks []*[deliveryBlockLen]delivery
	free   []uint32
}

const (
	deliveryBlockLen = 16
	// An empty table keeps its memory if it has at most maxKeptBlocks, which suffice for the default
	// of max_ack_pending.
	maxKeptBlocks = 64
)

func (t *deliveryTable) at(slot uint32) *delivery {
	return &t.blocks[slot/deliveryBlockLen][slot%deliveryBlockLen]
}

// get returns a delivery, or nil. After its removal, the result is valid until the next call of add.
func (t *deliveryTable) get(seq uint64) *delivery {
	if slot, ok := t.slots[seq]; ok {
		return t.at(slot)
	}
	return nil
}

// add adds a sequence that the table does not have.
func (t *deliveryTable) add(seq uint64, d delivery) *delivery {
	if t.slots == nil {
		t.slots = make(map[uint64]uint32)
	}
	slot := uint32(len(t.slots)) // right if there are no gaps
	if n := len(t.free); n > 0 {
		slot, t.free = t.free[n-1], t.free[:n-1]
	} else if int(slot) == len(t.blocks)*deliveryBlockLen {
		t.blocks = append(t.blocks, new([deliveryBlockLen]delivery))
	}
	t.slots[seq], *t.at(slot) = slot, d
	return t.at(slot)
}

// remove removes a sequence that the table has.
func (t *deliveryTable) remove(seq uint64) {
	t.free = append(t.free, t.slots[seq])
	delete(t.slots, seq)
	if len(t.slots) == 0 && len(t.blocks) > maxKeptBlocks {
		*t = deliveryTable{}
	}
}
