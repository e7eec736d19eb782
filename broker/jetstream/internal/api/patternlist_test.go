package api

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"vigil/internal/protocol/subject"
)

// randomPatterns returns 1 to n valid patterns. Some have more tokens than a Tree has levels.
func randomPatterns(random *rand.Rand, n int) []string {
	patterns := make([]string, 1+random.IntN(n))
	for i := range patterns {
		tokens := []string{"p"}
		if random.IntN(4) == 0 {
			tokens = slices.Repeat(tokens, subject.MaxTreeTokens-random.IntN(3))
		}
		for range 1 + random.IntN(3) {
			tokens = append(tokens, []string{"a", "b", "c", "d", "p", "*"}[random.IntN(6)])
		}
		if random.IntN(8) == 0 {
			tokens[len(tokens)-1] = ">"
		}
		patterns[i] = strings.Join(tokens, ".")
	}
	return patterns
}

// anyPairOverlaps compares each element of a with each of b.
func anyPairOverlaps(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return subject.Overlap(x, y) })
	})
}

func TestPatternListIsLikeComparingAllPairs(t *testing.T) {
	for seed := range uint64(2000) {
		random, count := rand.New(rand.NewPCG(seed, 0)), new(subject.Comparisons)
		patterns, others := randomPatterns(random, 10), randomPatterns(random, 3)
		list := NewPatternList(patterns, count)
		if got := list.OverlapsAny(others); got != anyPairOverlaps(patterns, others) {
			t.Fatalf("seed %d: overlapsAny is %v for %q and %q", seed, got, patterns, others)
		}
		for name, conflict := range map[string]func(a, b string) bool{"overlap": subject.Overlap, "cover": eitherCovers} {
			found := false
			for i, pattern := range patterns {
				want := slices.IndexFunc(patterns[i+1:], func(other string) bool { return conflict(pattern, other) })
				if want >= 0 {
					want, found = want+i+1, true
				}
				if got := list.first(pattern, i+1, conflict); got != want {
					t.Fatalf("seed %d, %s: the first conflict of element %d is %d, want %d, in %q", seed, name, i, got, want, patterns)
				}
			}
			if got := hasConflict(patterns, count, conflict); got != found {
				t.Fatalf("seed %d, %s: hasConflict is %v for %q", seed, name, got, patterns)
			}
		}
	}
}
