package store

import "slices"

// Parts is a long sequence of bytes, split into slices. The Go runtime cannot interrupt a copy, so while one slice of many
// megabytes grows, a garbage collection stops all goroutines.
type Parts [][]byte

// partBytes is the length at which a part is full.
const partBytes = 64 << 10

// Tail returns the part to which the caller must append the next element.
func (p *Parts) Tail() *[]byte {
	switch n := len(*p); {
	case n == 0:
		*p = append(*p, nil)
	case len((*p)[n-1]) >= partBytes:
		*p = append(*p, make([]byte, 0, partBytes+partBytes/8))
	}
	return &(*p)[len(*p)-1]
}

// Join returns all parts as one slice.
func (p Parts) Join() []byte { return slices.Concat(p...) }

func (p Parts) size() (n int) {
	for _, part := range p {
		n += len(part)
	}
	return n
}
