// Package shrink frees the memory of removed elements. Go's maps and slices keep their largest size, so one backlog would
// cost memory until the broker stops.
//
// A container is copied only after it has lost or gained a fixed share of its elements. So the amortised cost is constant.
package shrink

//vigil:pure

import (
	"math/bits"
	"slices"
)

const (
	// Spare is the number of unused places that any table may keep. It suffices for the default of max_ack_pending, so
	// such a consumer does not allocate its tables again for each batch.
	Spare = 1024
	// shortSlice is the capacity that any slice may keep. It is lower than Spare, because each subject can have a slice.
	shortSlice = 32
)

// IsSparse reports whether a table has too many places for its live elements.
func IsSparse(live, places int) bool { return places > 2*live+Spare }

// Slice returns s, or a copy if s uses less than a quarter of its capacity. A half would not do: append doubles it.
func Slice[T any](s []T) []T {
	if cap(s) > max(4*len(s), shortSlice) {
		return slices.Clone(s)
	}
	return s
}

// DropFirst returns s[n:], or a copy of that. It does not change the elements of s.
func DropFirst[T any](s []T, n int) []T {
	rest := s[n:]
	// A slice does not show how much of its array is before it. So it gets a new one whenever its capacity falls below a
	// power of two. The copy keeps the capacity: otherwise each append to a queue could cause two copies.
	if cap(s) > shortSlice && bits.Len(uint(cap(rest))) < bits.Len(uint(cap(s))) {
		rest = append(make([]T, 0, cap(rest)), rest...)
	}
	return Slice(rest)
}
