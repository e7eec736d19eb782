package subject

import "testing"

func TestLiteralPrefix(t *testing.T) {
	for pattern, want := range map[string]string{
		"a.b.*": "a.b.", "a.*.b": "a.", "*": "", ">": "", "a.b.>": "a.b.", "a*.b*.*": "a*.b*.", "a.b": "a.b", "a": "a",
	} {
		if got := LiteralPrefix(pattern); got != want {
			t.Errorf("%s: %q, want %q", pattern, got, want)
		}
	}
}
