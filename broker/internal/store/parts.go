package store

import (
	"iter"
	"slices"
)

// Parts is a long sequence of bytes, split into slices. The Go runtime cannot interrupt a copy, so while one slice of many
// megabytes grows, a garbage collection stops all goroutines.
type Parts [][]byte

// PartBytes is the length at which a part is full.
const PartBytes = 64 << 10

// Tail returns the part to which the caller must append the next element.
func (p *Parts) Tail() *[]byte {
	switch n := len(*p); {
	case n == 0:
		*p = append(*p, nil)
	case len((*p)[n-1]) >= PartBytes:
		*p = append(*p, make([]byte, 0, PartBytes+PartBytes/8))
	}
	return &(*p)[len(*p)-1]
}

// Join returns all parts as one slice.
func (p Parts) Join() []byte { return slices.Concat(p...) }

// JoinSeq returns produced parts as one slice.
func JoinSeq(parts iter.Seq[[]byte]) []byte {
	b := slices.Grow([]byte(nil), totalLen(parts))
	for part := range parts {
		b = append(b, part...)
	}
	return b
}

// fileBody is the body of a state file. Some of its parts are produced only while they are written.
type fileBody struct {
	list []iter.Seq[[]byte]
	size int
}

func (s *fileBody) add(parts ...[]byte) {
	s.addSeq(slices.Values(parts), totalLen(slices.Values(parts)))
}

func (s *fileBody) addSeq(parts iter.Seq[[]byte], size int) {
	s.list, s.size = append(s.list, parts), s.size+size
}

// all yields all parts. Each is valid only until the next one.
func (s *fileBody) all(yield func([]byte) bool) {
	for _, section := range s.list {
		for part := range section {
			if !yield(part) {
				return
			}
		}
	}
}

func totalLen(parts iter.Seq[[]byte]) (n int) {
	for part := range parts {
		n += len(part)
	}
	return n
}
