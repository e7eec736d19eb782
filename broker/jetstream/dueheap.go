package jetstream

//vigil:pure

import (
	"container/heap"
	"math"
)

// dueTime is the time at which something must be done with the message that has a sequence.
type dueTime struct {
	seq uint64
	at  int64
}

// dueHeap has the earliest time first. Equal times are in the order of their sequences. A sequence can have several
// times. The heap can have millions of elements: no operation copies all of them. The zero value is an empty heap.
type dueHeap struct {
	list blockList[dueTime]
	// positions has the index of each sequence in list. It is nil unless the heap belongs to a dueTimes.
	positions map[uint64]int
}

// Len returns the number of times.
func (h *dueHeap) Len() int { return h.list.len() }

// first returns the earliest element. In an empty heap, its time is math.MaxInt64.
func (h *dueHeap) first() dueTime {
	if h.list.len() == 0 {
		return dueTime{at: math.MaxInt64}
	}
	return h.list.at(0)
}

// add adds an element.
func (h *dueHeap) add(t dueTime) {
	h.list.push(t)
	h.moved(h.list.len() - 1)
	h.fix(h.list.len() - 1)
}

// pop removes and returns the earliest element. The heap must not be empty.
func (h *dueHeap) pop() dueTime {
	first := h.list.at(0)
	h.remove(0)
	return first
}

func (h *dueHeap) fix(index int)    { heap.Fix((*heapAdapter)(h), index) }
func (h *dueHeap) remove(index int) { heap.Remove((*heapAdapter)(h), index) }

func (h *dueHeap) moved(index int) {
	if h.positions != nil {
		h.positions[h.list.at(index).seq] = index
	}
}

// heapAdapter implements heap.Interface. No element passes through an interface value, which would allocate.
type heapAdapter dueHeap

func (a *heapAdapter) Len() int { return a.list.len() }
func (a *heapAdapter) Push(any) { panic("due: Heap.Add appends the element itself") }

func (a *heapAdapter) Less(i, j int) bool {
	x, y := a.list.at(i), a.list.at(j)
	return x.at < y.at || x.at == y.at && x.seq < y.seq
}

func (a *heapAdapter) Swap(i, j int) {
	a.list.swap(i, j)
	(*dueHeap)(a).moved(i)
	(*dueHeap)(a).moved(j)
}

func (a *heapAdapter) Pop() any {
	if a.positions != nil {
		delete(a.positions, a.list.at(a.list.len()-1).seq)
	}
	a.list.dropLast()
	return nil
}
