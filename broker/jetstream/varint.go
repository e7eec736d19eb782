package jetstream

//vigil:pure

import "encoding/binary"

// varintReader reads varints from the start of a slice. After the last one, next returns 0.
type varintReader []byte

func (b *varintReader) next() uint64 {
	v, n := binary.Uvarint(*b)
	if n <= 0 {
		*b = nil
		return 0
	}
	*b = (*b)[n:]
	return v
}
