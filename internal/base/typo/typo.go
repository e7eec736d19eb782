// Package typo measures how similar two names are, for hints such as "did you mean".
package typo

//vigil:pure

// Distance returns the number of typing errors between a and b: the optimal string alignment
// distance. Row i of the usual table has the distances between a[:i] and each beginning of b. Only the
// last two rows are kept.
func Distance(a, b string) int {
	beforePrevious, previous := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range previous {
		previous[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replaceCost := 1
			if a[i-1] == b[j-1] {
				replaceCost = 0
			}
			row[j] = min(previous[j]+1, row[j-1]+1, previous[j-1]+replaceCost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] { // two letters in the wrong order
				row[j] = min(row[j], beforePrevious[j-2]+1)
			}
		}
		beforePrevious, previous = previous, row
	}
	return previous[len(b)]
}
