package seqs

import (
	"iter"
	"math"
	"math/bits"
	"slices"
	"sort"

	"vigil/broker/internal/shrink"
)

// Set is a sorted set of sequences. A million neighbouring ones need 250 KB, so a copy takes
// little time. The zero value is an empty set.
type Set struct {
	// blocks has the words, sorted. No word is empty. A block is empty only if it is the only one, so
	// that a set which is often empty allocates nothing.
	blocks [][]seqWord
	n      int
}

// seqWord has a bit for each of the 64 sequences from start on.
type seqWord struct{ start, bits uint64 }

const (
	// maxBlockWords limits the words that an insertion or a removal moves.
	maxBlockWords = 256
	// None is the first sequence of an empty set.
	None = math.MaxUint64
)

// SetOf returns a set with the sequences of a list.
func SetOf(seqs []uint64) (s Set) {
	for _, seq := range seqs {
		s.Add(seq)
	}
	return s
}

// Len returns the number of sequences.
func (s *Set) Len() int { return s.n }

// Clone returns a copy.
func (s *Set) Clone() Set {
	blocks := make([][]seqWord, len(s.blocks))
	for i, block := range s.blocks {
		blocks[i] = slices.Clone(block)
	}
	return Set{blocks, s.n}
}

// find returns the place at which the word for seq is, or must be inserted.
func (s *Set) find(seq uint64) (block, i int, found bool) {
	if s.n == 0 {
		return 0, 0, false
	}
	start := seq - seq%64
	block = sort.Search(len(s.blocks)-1, func(b int) bool { return s.blocks[b+1][0].start > start })
	words := s.blocks[block]
	i = sort.Search(len(words), func(i int) bool { return words[i].start >= start })
	return block, i, i < len(words) && words[i].start == start
}

// Has reports whether the set has a sequence.
func (s *Set) Has(seq uint64) bool {
	b, i, found := s.find(seq)
	return found && s.blocks[b][i].bits&(1<<(seq%64)) != 0
}

// Add adds a sequence, unless the set has it.
func (s *Set) Add(seq uint64) {
	if len(s.blocks) == 0 {
		s.blocks = make([][]seqWord, 1)
	}
	b, i, found := s.find(seq)
	if !found {
		s.blocks[b] = slices.Insert(s.blocks[b], i, seqWord{start: seq - seq%64})
	}
	words := s.blocks[b]
	if bit := uint64(1) << (seq % 64); words[i].bits&bit == 0 {
		words[i].bits |= bit
		s.n++
	}
	if half := len(words) / 2; len(words) > maxBlockWords {
		s.blocks = slices.Replace(s.blocks, b, b+1, slices.Clone(words[:half]), slices.Clone(words[half:]))
	}
}

// Remove removes a sequence, if the set has it.
func (s *Set) Remove(seq uint64) {
	b, i, found := s.find(seq)
	bit := uint64(1) << (seq % 64)
	if !found || s.blocks[b][i].bits&bit == 0 {
		return
	}
	s.n--
	s.blocks[b][i].bits &^= bit
	if s.blocks[b][i].bits == 0 {
		s.blocks[b] = shrink.Slice(slices.Delete(s.blocks[b], i, i+1))
	}
	if len(s.blocks[b]) == 0 && s.n > 0 {
		s.blocks = shrink.Slice(slices.Delete(s.blocks, b, b+1))
	}
}

// First returns the lowest sequence, or None.
func (s *Set) First() uint64 {
	if s.n == 0 {
		return None
	}
	w := s.blocks[0][0]
	return w.start + uint64(bits.TrailingZeros64(w.bits))
}

// Pop removes and returns the lowest sequence.
func (s *Set) Pop() uint64 {
	seq := s.First()
	s.Remove(seq)
	return seq
}

// All returns the sequences in rising order. The set must not be changed during the loop.
func (s *Set) All() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, block := range s.blocks {
			for _, w := range block {
				for b := w.bits; b != 0; b &= b - 1 {
					if !yield(w.start + uint64(bits.TrailingZeros64(b))) {
						return
					}
				}
			}
		}
	}
}
