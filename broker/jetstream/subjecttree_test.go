package jetstream

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"vigil/internal/subject"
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
	for _, maxTokens := range []int{4, maxTreeTokens + 3} {
		var tree subjectTree[string]
		patterns := []string{">"}
		for range 200 {
			patterns = append(patterns, pattern(maxTokens))
		}
		for i, p := range patterns {
			tree.add(p, strconv.Itoa(i))
		}
		for n, p := range patterns {
			for _, wanted := range []string{pattern(maxTokens), pattern(2), ">"} {
				var names []string
				visitOverlapping(&tree, []byte(wanted), func(name string) bool { names = append(names, name); return true })
				for i := range patterns {
					overlaps, found := i >= n && subject.Overlap(patterns[i], wanted), slices.Contains(names, strconv.Itoa(i))
					if overlaps != found && (overlaps || maxTokens < maxTreeTokens) {
						t.Fatalf("%s and %s: found %v, want %v", patterns[i], wanted, found, overlaps)
					}
				}
			}
			tree.remove(p, strconv.Itoa(n))
		}
		if !tree.isEmpty() {
			t.Errorf("the empty tree has %v", tree)
		}
	}
}
