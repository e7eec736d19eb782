package seqs

import (
	"slices"

	"vigil/broker/internal/shrink"
)

// List is a list that can have millions of elements. It keeps them in blocks, so no operation
// copies all of them. The zero value is an empty list.
type List[T any] struct {
	blocks []listBlock[T]
	// The elements have the positions from first to before end, counted from the start of blocks[0].
	first, end uint
}

type listBlock[T any] struct {
	items  []T
	shared bool // with a snapshot, so items must be copied before a change
}

// listBlockLen is the length of a full block.
const listBlockLen = 256

// Len returns the number of elements.
func (l *List[T]) Len() int { return int(l.end - l.first) }

// At returns the element with an index.
func (l *List[T]) At(i int) T {
	p := l.first + uint(i)
	return l.blocks[p/listBlockLen].items[p%listBlockLen]
}

// writable returns the block with a position.
func (l *List[T]) writable(p uint) *listBlock[T] {
	b := &l.blocks[p/listBlockLen]
	if b.shared {
		*b = listBlock[T]{items: slices.Clone(b.items)}
	}
	return b
}

// Set replaces the element with an index.
func (l *List[T]) Set(i int, v T) {
	p := l.first + uint(i)
	l.writable(p).items[p%listBlockLen] = v
}

// Swap exchanges two elements.
func (l *List[T]) Swap(i, j int) {
	a, b := l.At(i), l.At(j)
	l.Set(i, b)
	l.Set(j, a)
}

// Push adds an element at the end.
func (l *List[T]) Push(v T) {
	if int(l.end/listBlockLen) == len(l.blocks) { // a short list needs no whole block
		l.blocks = append(l.blocks, listBlock[T]{items: make([]T, 0, min(l.Len(), listBlockLen))})
	}
	b := l.writable(l.end)
	b.items = append(b.items[:l.end%listBlockLen], v)
	l.end++
}

// DropFirst removes the first element. It stays in memory until its block is removed.
func (l *List[T]) DropFirst() {
	l.first++
	switch l.first {
	case l.end:
		*l = List[T]{}
	case listBlockLen:
		l.blocks[0] = listBlock[T]{}
		l.blocks, l.first, l.end = shrink.DropFirst(l.blocks, 1), 0, l.end-listBlockLen
	}
}

// DropLast removes the last element. It keeps one empty block, for the next call of push.
func (l *List[T]) DropLast() {
	l.end--
	if last := len(l.blocks) - 1; last > int(l.end/listBlockLen)+1 {
		l.blocks[last] = listBlock[T]{}
		l.blocks = shrink.Slice(l.blocks[:last])
	}
}

// Snapshot returns a list that later changes do not affect. Any goroutine may read it.
func (l *List[T]) Snapshot() List[T] {
	for i := range l.blocks {
		l.blocks[i].shared = true
	}
	return List[T]{slices.Clone(l.blocks), l.first, l.end}
}
