package broker

import (
	"testing"
	"unsafe"
)

// An idle connection consists mostly of its client. The allocator adds a header of 8 bytes, and rounds up to a size class.
// The next class would cost 256 bytes more for each connection.
func TestClientSize(t *testing.T) {
	const class, header = 1792, 8
	if size := unsafe.Sizeof(client{}); size+header > class {
		t.Errorf("a client has %d bytes, want at most %d", size, class-header)
	}
}
