package wire

import (
	"strings"
	"testing"
)

// Each byte of an ID is replaced by every other value. Only a hex digit in lower case may be packed, and none is lost.
func TestPackID(t *testing.T) {
	for i := range len(GeneratedIDForm) {
		for c := range 256 {
			id := []byte("0f9a1b2c-3d4e-85f6-8000-0000f7e8d9a0")
			id[i] = byte(c)
			want := IsGeneratedID(id) && (GeneratedIDForm[i] != 'x' || strings.IndexByte("0123456789abcdef", id[i]) >= 0)
			if packed, ok := PackID(id); ok != want || ok && string(packed.AppendText(nil)) != string(id) {
				t.Fatalf("%q is packed as %q, %v", id, packed.AppendText(nil), ok)
			}
		}
	}
}
