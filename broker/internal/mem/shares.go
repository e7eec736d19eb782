package mem

import (
	"sync"
	"sync/atomic"
)

// shares are the blocks that one account keeps in memory.
type shares struct {
	bytes atomic.Int64 // the size of all blocks; it changes only under mu

	mu         sync.Mutex
	references map[*Block]int // nil if it would be empty
}

var referencesPool = sync.Pool{New: func() any { return make(map[*Block]int) }}

// Share adds a reference to b for the client. The caller must have a reference itself, and must call Check as after Charge.
// The whole block counts against the budget, but only once for all accounts.
func (a *Account) Share(b *Block) {
	b.state.Add(1)
	if a == nil || a.budget == nil {
		return
	}
	if a.shares.Load() == nil {
		a.shares.CompareAndSwap(nil, new(shares))
	}
	s := a.shares.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.IsEvicted() {
		return
	}
	if s.references == nil {
		s.references = referencesPool.Get().(map[*Block]int)
	}
	s.references[b]++
	if s.references[b] > 1 {
		return
	}
	size := int64(len(b.data))
	s.bytes.Add(size)
	accounts := b.accounts.Add(1)
	if accounts == 1 {
		a.budget.updatePeak(a.budget.held.Add(size))
	}
}

// Unshare ends a reference from Share.
func (a *Account) Unshare(b *Block) {
	defer b.Release()
	if a == nil || a.budget == nil {
		return
	}
	s := a.shares.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.references[b] {
	case 0: // the client is evicted
	case 1:
		freed := s.removeLocked(b)
		a.budget.held.Add(-freed)
		if len(s.references) == 0 {
			referencesPool.Put(s.references)
			s.references = nil
		}
	default:
		s.references[b]--
	}
}

// Shared returns the size of the blocks that the client keeps in memory, in bytes. Held does not include them.
func (a *Account) Shared() int64 {
	if a == nil || a.shares.Load() == nil {
		return 0
	}
	return a.shares.Load().bytes.Load()
}

// removeLocked stops counting b. It returns the block's size if no other account shares it, and otherwise 0.
func (s *shares) removeLocked(b *Block) (freed int64) {
	size := int64(len(b.data))
	delete(s.references, b)
	s.bytes.Add(-size)
	accounts := b.accounts.Add(-1)
	if accounts > 0 {
		return 0
	}
	return size
}

// removeAll stops counting the blocks of an evicted client. It returns the size of those that no other account shares.
func (s *shares) removeAll() (freed int64) {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := range s.references {
		freed += s.removeLocked(b)
	}
	s.references = nil
	return freed
}
