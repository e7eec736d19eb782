package wire

//vigil:pure

import (
	"encoding/binary"
	"encoding/hex"
)

// PackedID has the digits of a generated message ID as numbers of 32, 28 and 32 bits. The last one is the low half of the
// publisher's counter.
type PackedID [3]uint32

// PackID packs an ID that has GeneratedIDForm with hex digits in lower case. ok is false for any other ID, so two IDs
// never have the same result.
func PackID(id []byte) (packed PackedID, ok bool) {
	if len(id) != len(GeneratedIDForm) || id[8] != '-' || string(id[13:15]) != "-8" || string(id[18:28]) != "-8000-0000" {
		return packed, false
	}
	middle := uint64(binary.BigEndian.Uint32(id[9:]))<<24 | uint64(binary.BigEndian.Uint32(id[14:])&0xffffff) | '0'<<56
	a, isHexA := parseHex(binary.BigEndian.Uint64(id))
	b, isHexB := parseHex(middle)
	c, isHexC := parseHex(binary.BigEndian.Uint64(id[28:]))
	return PackedID{a, b, c}, isHexA && isHexB && isHexC
}

// parseHex parses eight bytes at once. ok is false unless all are hex digits in lower case.
func parseHex(text uint64) (n uint32, ok bool) {
	const each = 0x0101010101010101
	v := (text&(0x0f*each) + text>>6&each*9) & (0x0f * each) // letters have bit 6
	isLetter := (v + 6*each) >> 4 & each
	ok = v+'0'*each+isLetter*('a'-'0'-10) == text // the values give the same text again
	v = (v | v>>4) & 0x00ff00ff00ff00ff
	v = (v | v>>8) & 0x0000ffff0000ffff
	return uint32(v | v>>16), ok
}

// AppendText appends the ID that PackID has packed.
func (p PackedID) AppendText(b []byte) []byte {
	var raw [8]byte
	b = append(b, GeneratedIDForm...)
	id := b[len(b)-len(GeneratedIDForm):]
	binary.BigEndian.PutUint64(raw[:], uint64(p[0])<<32|uint64(p[2]))
	hex.Encode(id, raw[:4])
	hex.Encode(id[28:], raw[4:])
	binary.BigEndian.PutUint32(raw[:], p[1]>>12<<16|0x8000|p[1]&0xfff)
	hex.Encode(id[9:], raw[:2])
	hex.Encode(id[14:], raw[2:4])
	return b
}
