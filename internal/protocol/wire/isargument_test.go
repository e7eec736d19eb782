package wire

import (
	"bytes"
	"testing"
)

func FuzzIsArgument(f *testing.F) {
	for _, text := range []string{"", "a", "a b", "orders.new.eu\t", "\x00orders.\x01new", "orders.\x01new.eu\r", "\n", "caf\xe9"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if want := len(text) > 0 && !bytes.ContainsAny(text, " \t\r\n"); IsArgument(text) != want {
			t.Errorf("%q: want %v", text, want)
		}
	})
}
