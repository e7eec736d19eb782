package subject

//vigil:pure

// Overlap reports whether a subject can match both patterns. For example, orders.* and *.new overlap,
// because orders.new matches both.
func Overlap(a, b string) bool {
	for {
		tokenA, restA, moreA := Cut(a)
		tokenB, restB, moreB := Cut(b)
		switch {
		case tokenA == ">" || tokenB == ">":
			return true
		case tokenA != "*" && tokenB != "*" && tokenA != tokenB:
			return false
		case !moreA || !moreB: // a or b ends here: they only overlap if both do
			return moreA == moreB
		}
		a, b = restA, restB
	}
}

// Covers reports whether a matches all subjects that b matches. For example, orders.> covers
// orders.*.
func Covers(a, b string) bool {
	for {
		tokenA, restA, moreA := Cut(a)
		tokenB, restB, moreB := Cut(b)
		switch {
		case tokenA == ">":
			return true
		case tokenB == ">", tokenA != "*" && tokenA != tokenB:
			return false
		case !moreA || !moreB: // a or b ends here: a only covers b if both do
			return moreA == moreB
		}
		a, b = restA, restB
	}
}
