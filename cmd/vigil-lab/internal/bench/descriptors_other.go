//go:build !unix

package bench

import "math"

// descriptors returns the maximum number of sockets of a process. On these systems there is no relevant limit.
func descriptors() int { return math.MaxInt32 }
