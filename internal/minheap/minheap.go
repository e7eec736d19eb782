// Package minheap has a heap of any type, so that its users need not write the five methods of package container/heap.
package minheap

//vigil:pure

import "container/heap"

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
	h.moved(item, len(h.items)-1)
	h.Fix(len(h.items) - 1)
}

// Fix restores the order after the item with an index has changed.
func (h *Heap[T]) Fix(index int) { heap.Fix((*adapter[T])(h), index) }

// Remove removes the item with an index, and returns it.
func (h *Heap[T]) Remove(index int) T {
	item := h.items[index]
	heap.Remove((*adapter[T])(h), index)
	h.moved(item, -1)
	return item
}

func (h *Heap[T]) moved(item T, index int) {
	if h.Moved != nil {
		h.Moved(item, index)
	}
}

// adapter implements heap.Interface. No item passes through an interface value, which could allocate.
type adapter[T any] Heap[T]

func (a *adapter[T]) Len() int           { return len(a.items) }
func (a *adapter[T]) Less(i, j int) bool { return a.Before(a.items[i], a.items[j]) }
func (a *adapter[T]) Push(any)           { panic("minheap: Heap.Push appends the item itself") }

func (a *adapter[T]) Swap(i, j int) {
	a.items[i], a.items[j] = a.items[j], a.items[i]
	(*Heap[T])(a).moved(a.items[i], i)
	(*Heap[T])(a).moved(a.items[j], j)
}

func (a *adapter[T]) Pop() any {
	last := len(a.items) - 1
	clear(a.items[last:])
	a.items = a.items[:last]
	return nil
}
