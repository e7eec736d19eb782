package seqs

//vigil:pure

import "encoding/binary"

// VarintReader reads varints from the start of a slice. After the last one, next returns 0.
type VarintReader []byte

// Next removes and returns the first number.
func (b *VarintReader) Next() uint64 {
	v, n := binary.Uvarint(*b)
	if n <= 0 {
		*b = nil
		return 0
	}
	*b = (*b)[n:]
	return v
}
