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

// AppendCommon appends the pattern of the subjects that match both a and b, which must overlap.
func AppendCommon(dst []byte, a, b string) []byte {
	for {
		tokenA, restA, more := Cut(a)
		tokenB, restB, _ := Cut(b)
		switch {
		case tokenA == ">":
			return append(dst, b...)
		case tokenB == ">":
			return append(dst, a...)
		case tokenA == "*":
			tokenA = tokenB
		}
		dst = append(dst, tokenA...)
		if !more {
			return dst
		}
		dst, a, b = append(dst, '.'), restA, restB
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
