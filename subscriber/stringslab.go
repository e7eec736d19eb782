package subscriber

import "strings"

// stringSlab allocates many short strings at once. Each string keeps its whole slab in memory, so
// the strings should have about the same lifetime.
type stringSlab struct{ current strings.Builder }

const stringSlabBytes = 4 << 10

func (s *stringSlab) copy(b []byte) string {
	if s.current.Cap()-s.current.Len() < len(b) {
		s.current.Reset()
		s.current.Grow(max(stringSlabBytes, len(b)))
	}
	start := s.current.Len()
	s.current.Write(b)
	return s.current.String()[start:]
}
