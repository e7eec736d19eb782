package subject

//vigil:pure

// LiteralPrefix returns the part of a pattern before its first wildcard: "orders.new." for
// "orders.new.*". All subjects that match the pattern begin with this part. If there is no
// wildcard, it returns the whole pattern.
func LiteralPrefix(pattern string) string {
	index := 0
	for rest, more := pattern, true; more; {
		var token string
		token, rest, more = Cut(rest)
		if isWildcard(token) {
			return pattern[:index]
		}
		index += len(token) + 1
	}
	return pattern
}
