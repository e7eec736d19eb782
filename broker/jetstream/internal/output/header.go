package output

import "bytes"

// OpenHeader returns a copy of a header block without its final empty line, so that headers can be
// added. For an invalid header block, it returns an empty one.
func OpenHeader(header []byte) []byte { return AppendOpenHeader(nil, header) }

// AppendOpenHeader appends the result of OpenHeader to b.
func AppendOpenHeader(b, header []byte) []byte {
	if !bytes.HasPrefix(header, []byte("NATS/1.0\r\n")) || !bytes.HasSuffix(header, []byte("\r\n\r\n")) {
		return append(b, "NATS/1.0\r\n"...)
	}
	return append(b, header[:len(header)-2]...)
}
