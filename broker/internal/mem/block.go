package mem

import (
	"sync"
	"sync/atomic"
)

// Block is a pooled buffer that several goroutines use. It returns to the pool with its last reference.
type Block struct {
	data []byte // fixed while the block has references
	// state has the number of references in its lower half. The upper half counts the uses of this struct, so that a
	// WeakBlock does not mistake a later use for its own.
	state atomic.Uint64
	// accounts is the number of accounts that share the block, and are not evicted.
	accounts atomic.Int32
}

const useShift = 32

var blockPool = sync.Pool{New: func() any { return new(Block) }}

// NewBlock returns a block of at least size bytes, with one reference.
func NewBlock(size int) *Block {
	b, data := blockPool.Get().(*Block), Get(size)
	b.data = data[:cap(data)]
	b.state.Add(1<<useShift + 1)
	return b
}

// Bytes returns the whole buffer. The caller must have a reference.
func (b *Block) Bytes() []byte { return b.data }

// Release ends a reference.
func (b *Block) Release() {
	references := uint32(b.state.Add(^uint64(0)))
	if references == 0 {
		Put(b.data)
		b.data = nil
		blockPool.Put(b)
	}
}

// WeakBlock remembers a block, but does not keep its buffer in memory. The zero value has no block.
type WeakBlock struct {
	block *Block
	use   uint64
}

// Weak returns a WeakBlock for b. The caller must have a reference.
func (b *Block) Weak() WeakBlock { return WeakBlock{b, b.state.Load() >> useShift} }

// Acquire returns the block with a new reference, or nil if its last reference has ended.
func (w WeakBlock) Acquire() *Block {
	if w.block == nil {
		return nil
	}
	for {
		state := w.block.state.Load()
		if state>>useShift != w.use || uint32(state) == 0 {
			return nil
		}
		if w.block.state.CompareAndSwap(state, state+1) {
			return w.block
		}
	}
}
