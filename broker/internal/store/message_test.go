package store

import (
	"encoding/binary"
	"testing"
)

// With GOARCH=386, most of these lengths are negative as an int, or their sum overflows it.
func TestDamagedLengthsAreNoEntry(t *testing.T) {
	const size = entryHead + 100
	lengths := []uint32{0, 1, size, 1<<31 - 1, 1 << 31, 1<<31 + size, 3 << 30, 1<<32 - 1}
	b := make([]byte, size)
	for _, total := range lengths {
		for _, header := range lengths {
			for _, subject := range lengths {
				binary.LittleEndian.PutUint32(b[4:], total)
				binary.LittleEndian.PutUint32(b[24:], header)
				binary.LittleEndian.PutUint32(b[28:], subject)
				want := 0
				if total == size && header <= 1 && subject <= 1 {
					want = size
				}
				if got := entrySize(b); got != want {
					t.Errorf("the lengths %d, %d and %d give %d, want %d", total, header, subject, got, want)
				}
			}
		}
	}
}
