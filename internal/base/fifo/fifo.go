// Package fifo removes elements from the front of a slice that is used as a queue.
package fifo

//vigil:pure

import "slices"

// shortRest is the number of elements that are cheap to move.
const shortRest = 64

// Drop returns s without its first n elements. Its cost does not grow with the length of the queue.
func Drop[T any](s []T, n int) []T {
	if len(s)-n <= max(n, shortRest) {
		return slices.Delete(s, 0, n) // keeps the capacity, so a short queue allocates nothing
	}
	clear(s[:n])
	return s[n:]
}
