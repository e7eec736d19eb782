package transport

import (
	"bytes"
	"sync"
)

// closeAnswer finds the server's answer to the close frame of a WebSocket, at the end of the received
// data. A FIN is not enough: a load balancer that has lost its server sends one, too. And a server that
// closes for its own reason names it, so its close frame is longer.
type closeAnswer struct {
	mu   sync.Mutex
	last [64]byte // enough for two records of TLS
}

// record is called with all received data.
func (a *closeAnswer) record(b []byte) {
	b = b[max(0, len(b)-len(a.last)):]
	a.mu.Lock()
	defer a.mu.Unlock()
	kept := copy(a.last[:], a.last[len(b):])
	copy(a.last[kept:], b)
}

const (
	normalClose   = "\x88\x02\x03\xe8" // a close frame with status 1000, and no reason
	tlsHeaderSize = 5
	tlsAlertSize  = 2
)

// tlsOverheads has the bytes that encryption adds to a record: in TLS 1.3, and in TLS 1.2 with GCM and
// with ChaCha20.
var tlsOverheads = [...]int{17, 24, 16}

// hasArrived reports whether the data ends with that answer. With TLS, only its size shows, and an alert
// may follow.
func (a *closeAnswer) hasArrived() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, overhead := range tlsOverheads {
		beforeAlert, _ := cutRecord(a.last[:], tlsAlertSize+overhead)
		if _, isAnswer := cutRecord(beforeAlert, len(normalClose)+overhead); isAnswer {
			return true
		}
	}
	return bytes.HasSuffix(a.last[:], []byte(normalClose))
}

// cutRecord removes a record of TLS with this size from the end of b, if there is one.
func cutRecord(b []byte, size int) (before []byte, found bool) {
	start := len(b) - size - tlsHeaderSize
	if start < 0 || !bytes.HasPrefix(b[start+1:], []byte{3, 3, 0, byte(size)}) { // version and length follow the type
		return b, false
	}
	return b[:start], true
}
