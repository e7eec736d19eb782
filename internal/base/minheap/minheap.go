// Package minheap has a heap of any type, so that its users need not write the five methods of package container/heap.
// An adapter for that package would cost a third more instructions.
package minheap

//vigil:pure

// Heap keeps its smallest item first. It needs the field Before.
type Heap[T any] struct {
	// Before reports whether a comes before b.
	Before func(a, b T) bool
	// Moved is called with each new index of an item, and with -1 when the item has left. It may be nil. Fix and Remove
	// need this index.
	Moved func(item T, index int)

	items []T
}

// Len returns the number of items.
func (h *Heap[T]) Len() int { return len(h.items) }

// At returns the item with an index. The smallest one has the index 0.
func (h *Heap[T]) At(index int) T { return h.items[index] }

// Push adds an item.
func (h *Heap[T]) Push(item T) {
	h.items = append(h.items, item)
	h.Fix(len(h.items) - 1)
}

// Fix restores the order after the item with an index has changed.
func (h *Heap[T]) Fix(index int) {
	item := h.items[index]
	place := h.down(item, index)
	if place == index {
		place = h.up(item, index)
	}
	h.put(item, place)
}

// Remove removes the item with an index, and returns it.
func (h *Heap[T]) Remove(index int) T {
	item, last := h.items[index], len(h.items)-1
	h.items[index] = h.items[last]
	clear(h.items[last:])
	h.items = h.items[:last]
	if index < last {
		h.Fix(index)
	}
	if h.Moved != nil {
		h.Moved(item, -1)
	}
	return item
}

// down moves the smaller children of a free place up, as long as they come before item. It returns the new free place.
func (h *Heap[T]) down(item T, free int) int {
	for child := 2*free + 1; child < len(h.items); child = 2*free + 1 {
		if child+1 < len(h.items) && h.Before(h.items[child+1], h.items[child]) {
			child++
		}
		if !h.Before(h.items[child], item) {
			break
		}
		h.put(h.items[child], free)
		free = child
	}
	return free
}

// up moves the parents of a free place down, as long as item comes before them. It returns the new free place.
func (h *Heap[T]) up(item T, free int) int {
	for parent := (free - 1) / 2; free > 0 && h.Before(item, h.items[parent]); parent = (free - 1) / 2 {
		h.put(h.items[parent], free)
		free = parent
	}
	return free
}

func (h *Heap[T]) put(item T, index int) {
	h.items[index] = item
	if h.Moved != nil {
		h.Moved(item, index)
	}
}
