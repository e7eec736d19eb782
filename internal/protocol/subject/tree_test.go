package subject

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The tree finds each subject that overlaps. Of short subjects, it finds no others.
func TestSubjectTree(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pattern := func(maxTokens int) string {
		tokens := make([]string, max(1, maxTokens-random.IntN(5)))
		for i := range tokens {
			tokens[i] = []string{"ab", "*", "*", "a", "a", "a", "a", "a"}[random.IntN(8)]
		}
		return strings.Join(tokens, ".") + []string{"", "", ".>"}[random.IntN(3)]
	}
	for _, maxTokens := range []int{4, MaxTreeTokens + 3} {
		var tree Tree[string]
		patterns := []string{">"}
		for range 200 {
			patterns = append(patterns, pattern(maxTokens))
		}
		for i, p := range patterns {
			tree.Add(p, strconv.Itoa(i))
		}
		for n, p := range patterns {
			for _, wanted := range []string{pattern(maxTokens), pattern(2), ">"} {
				var names []string
				VisitOverlapping(&tree, []byte(wanted), func(name string) bool { names = append(names, name); return true })
				for i := range patterns {
					overlaps, found := i >= n && Overlap(patterns[i], wanted), slices.Contains(names, strconv.Itoa(i))
					if overlaps != found && (overlaps || maxTokens < MaxTreeTokens) {
						t.Fatalf("%s and %s: found %v, want %v", patterns[i], wanted, found, overlaps)
					}
				}
			}
			tree.Remove(p, strconv.Itoa(n))
		}
		if !tree.IsEmpty() {
			t.Errorf("the empty tree has %v", tree)
		}
	}
}
