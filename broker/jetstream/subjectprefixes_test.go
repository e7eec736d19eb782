package jetstream

import (
	"math/rand/v2"
	"strings"
	"testing"

	"vigil/internal/subject"
)

func TestPrefixesMissNoOverlap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pattern := func() string {
		tokens := make([]string, 1+random.IntN(maxPrefixTokens+3))
		for i := range tokens {
			tokens[i] = []string{"ab", "*", "a", "a", "a", "a", "a", "a"}[random.IntN(8)]
		}
		return strings.Join(tokens, ".") + []string{"", "", ".>"}[random.IntN(3)]
	}
	p, excluded := subjectPrefixes{}, 0
	for range 5000 {
		a, b := pattern(), pattern()
		p.add(a, 1)
		if !mayOverlap(p, []byte(b)) {
			if excluded++; subject.Overlap(a, b) {
				t.Fatalf("%s overlaps with %s", a, b)
			}
		}
		if p.add(a, -1); len(p) > 0 {
			t.Fatalf("%s has left %v", a, p)
		}
	}
	if excluded < 1000 {
		t.Errorf("only %d pairs were excluded", excluded)
	}
}
