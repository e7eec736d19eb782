package output

import "testing"

// A large message needs one buffer, not a series of growing ones.
func TestMessageGrowsTheBufferOnce(t *testing.T) {
	subject, header, payload := []byte("a"), make([]byte, 4<<10), make([]byte, 128<<10)
	allocations := testing.AllocsPerRun(5, func() {
		var o Buffer
		o.Message(subject, subject, subject, header, payload)
	})
	if allocations > 1 {
		t.Errorf("%v allocations, want 1", allocations)
	}
}
