package doctor

//vigil:pure

import (
	"strings"
)

// overlap reports whether any subject matches both a and b. Both may contain wildcards: orders.* and
// *.new overlap, because orders.new matches both.
func overlap(a, b string) bool {
	x, y := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(x), len(y)) {
		switch {
		case x[i] == ">" || y[i] == ">":
			return true
		case x[i] != y[i] && x[i] != "*" && y[i] != "*":
			return false
		}
	}
	return len(x) == len(y)
}

// covers reports whether pattern matches all subjects that other matches: orders.> covers orders.*.
func covers(pattern, other string) bool {
	x, y := strings.Split(pattern, "."), strings.Split(other, ".")
	for i, want := range x {
		switch {
		case i == len(y):
			return false
		case want == ">":
			return true
		case y[i] == ">" || want != y[i] && want != "*":
			return false
		}
	}
	return len(x) == len(y)
}
