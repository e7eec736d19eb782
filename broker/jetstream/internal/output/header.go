package output

import "bytes"

// AppendOpenHeader appends the result of OpenHeader to b.
func AppendOpenHeader(b, header []byte) []byte {
	if !bytes.HasPrefix(header, []byte("NATS/1.0\r\n")) || !bytes.HasSuffix(header, []byte("\r\n\r\n")) {
		return append(b, "NATS/1.0\r\n"...)
	}
	return append(b, header[:len(header)-2]...)
}
