package subscriber

import (
	"testing"

	"vigil/internal/protocol/subject"
)

func TestMatchesSubject(t *testing.T) {
	for _, pattern := range []string{">", "*", "a", "a>", "a.b", "a.*", "a.>", "*.b", "*.>", "a.*.c"} {
		for _, s := range []string{"a", "ab", "a.b", "a.bc", "b.b", "a.b.c"} {
			if got := matchesSubject(pattern, []byte(s)); got != subject.Match(pattern, s) {
				t.Errorf("%s and %s: got %v", pattern, s, got)
			}
		}
	}
}
