package archive

import "encoding/binary"

// fileMagic is the first byte of most binary files of nats-server's store.
const fileMagic = 22

// fields reads the fields of a binary file of nats-server's store. After an invalid field, damaged
// is set and all results are zero.
type fields struct {
	b       []byte
	damaged bool
}

func (f *fields) fail() { f.b, f.damaged = nil, true }

// bytes returns the next n bytes, or nil.
func (f *fields) bytes(n uint64) (b []byte) {
	if n > uint64(len(f.b)) {
		f.fail()
		return nil
	}
	b, f.b = f.b[:n], f.b[n:]
	return b
}

// version reads two bytes: magic, and a version from 1 to highest.
func (f *fields) version(magic, highest byte) byte {
	if b := f.bytes(2); b != nil && b[0] == magic && b[1] >= 1 && b[1] <= highest {
		return b[1]
	}
	f.fail()
	return 0
}

func (f *fields) unsigned() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.fail()
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *fields) signed() int64 {
	v := f.unsigned()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads the length of a list whose elements follow, with at least one byte each.
func (f *fields) count() int {
	n := f.unsigned()
	if n > uint64(len(f.b)) {
		f.fail()
		return 0
	}
	return int(n)
}
