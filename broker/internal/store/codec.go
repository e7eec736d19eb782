package store

//vigil:pure

import (
	"encoding/binary"
	"errors"
)

// encoder appends values to b. Numbers are varints, as in encoding/binary. Strings and byte slices
// have their length before them.
type encoder struct{ b []byte }

func (e *encoder) uvarint(v uint64) { e.b = binary.AppendUvarint(e.b, v) }
func (e *encoder) raw(p []byte)     { e.b = append(e.b, p...) }

func (e *encoder) bytes(p []byte) {
	e.uvarint(uint64(len(p)))
	e.raw(p)
}

func (e *encoder) string(s string) {
	e.uvarint(uint64(len(s)))
	e.b = append(e.b, s...)
}

// decoder reads values from the start of b. After an error, all further values are zero.
type decoder struct {
	b   []byte
	err error
}

var errShort = errors.New("unexpected end")

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.b, d.err = nil, errShort
		return 0
	}
	d.b = d.b[n:]
	return v
}

// next returns the next n bytes.
func (d *decoder) next(n uint64) []byte {
	if n > uint64(len(d.b)) {
		d.b, d.err = nil, errShort
		return nil
	}
	p := d.b[:n:n]
	d.b = d.b[n:]
	return p
}

func (d *decoder) bytes() []byte  { return d.next(d.uvarint()) }
func (d *decoder) string() string { return string(d.bytes()) }

// count reads the length of a list. Each element of the list has at least minSize bytes. So a wrong
// length that is too high for the remaining data is an error, and the caller does not allocate
// memory for it.
func (d *decoder) count(minSize int) int {
	n := d.uvarint()
	if n > uint64(len(d.b)/minSize) {
		d.b, d.err = nil, errShort
		return 0
	}
	return int(n)
}
