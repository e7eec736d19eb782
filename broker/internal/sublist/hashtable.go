package sublist

// hashTable has values by a hash that the caller computes. A value is in the first free slot from the one that its
// hash selects (linear probing).
type hashTable[V any] struct {
	slots []hashSlot[V] // the length is a power of two, or 0
	// parts replaces slots in a large table. The lowest byte of a hash selects a part, and the other bytes are the hash
	// there. Each part grows by itself, so no call takes long.
	parts *[256]hashTable[V]
	count int
}

type hashSlot[V any] struct {
	hash  uint64 // with usedSlot, or 0 if the slot is free
	value V
}

const (
	usedSlot           = 1 << 63
	minSlots, maxSlots = 16, 16 << 10
)

// part returns the part for a hash, and the hash there. The result ignores the bit usedSlot.
func (t *hashTable[V]) part(hash uint64) (*hashTable[V], uint64) {
	return &t.parts[byte(hash)], hash &^ usedSlot >> 8
}

// find returns the value with a hash for which matches returns true, or nil. The result is valid until the table changes.
func (t *hashTable[V]) find(hash uint64, matches func(V) bool) *V {
	for t.parts != nil {
		t, hash = t.part(hash)
	}
	if i := t.index(hash, matches); i >= 0 {
		return &t.slots[i].value
	}
	return nil
}

// index is like find, for a table without parts. It returns the index of the slot, or -1.
func (t *hashTable[V]) index(hash uint64, matches func(V) bool) int {
	if t.count == 0 {
		return -1
	}
	mask := len(t.slots) - 1
	for i := int(hash) & mask; t.slots[i].hash != 0; i = (i + 1) & mask {
		if t.slots[i].hash == hash|usedSlot && matches(t.slots[i].value) {
			return i
		}
	}
	return -1
}

// add adds a value that the table does not have.
func (t *hashTable[V]) add(hash uint64, v V) {
	if t.parts == nil && t.count >= len(t.slots)*3/4 {
		t.resize(max(minSlots, 2*len(t.slots)))
	}
	t.count++
	if t.parts != nil {
		part, hash := t.part(hash)
		part.add(hash, v)
		return
	}
	mask := len(t.slots) - 1
	i := int(hash) & mask
	for t.slots[i].hash != 0 {
		i = (i + 1) & mask
	}
	t.slots[i] = hashSlot[V]{hash | usedSlot, v}
}

// resize moves the values to n new slots, or to parts if n is above maxSlots.
func (t *hashTable[V]) resize(n int) {
	old := t.slots
	*t = hashTable[V]{}
	if n > maxSlots {
		t.parts = new([256]hashTable[V])
	} else {
		t.slots = make([]hashSlot[V], n)
	}
	for _, s := range old {
		if s.hash != 0 {
			t.add(s.hash, s.value)
		}
	}
}

// remove removes the value that find would return. It reports whether there was one.
func (t *hashTable[V]) remove(hash uint64, matches func(V) bool) bool {
	if t.parts != nil {
		part, hash := t.part(hash)
		removed := part.remove(hash, matches)
		if removed {
			t.count--
		}
		return removed
	}
	free := t.index(hash, matches)
	if free < 0 {
		return false
	}
	// A search ends at a free slot. So later values move up, unless they would then be before the slot of their hash.
	mask := len(t.slots) - 1
	for i := (free + 1) & mask; t.slots[i].hash != 0; i = (i + 1) & mask {
		if distance := (i - int(t.slots[i].hash)) & mask; distance >= (i-free)&mask {
			t.slots[free], free = t.slots[i], i
		}
	}
	t.slots[free] = hashSlot[V]{}
	t.count--
	if t.count == 0 {
		t.slots = nil
	} else if t.count < len(t.slots)/8 && len(t.slots) > minSlots {
		t.resize(len(t.slots) / 2)
	}
	return true
}

// each calls yield for each value until that returns false. It returns false in that case.
func (t *hashTable[V]) each(yield func(V) bool) bool {
	for i := range t.slots {
		if t.slots[i].hash != 0 && !yield(t.slots[i].value) {
			return false
		}
	}
	for i := 0; t.parts != nil && i < len(t.parts); i++ {
		if !t.parts[i].each(yield) {
			return false
		}
	}
	return true
}
