package jetstream

import (
	"iter"

	"vigil/internal/subject"
)

// subjectPrefixes counts the subjects of all streams by their tokens before the first wildcard. Two subjects can
// only overlap if one of these prefixes begins with the other one. So most searches need not visit all streams.
type subjectPrefixes map[string]prefixCount

// prefixCount is the number of subjects that have exactly this prefix, and of those that have it or a longer one.
type prefixCount struct{ exact, total int }

// maxPrefixTokens limits the work for a subject with very many tokens.
const maxPrefixTokens = 8

// prefixesOf returns "", the first token, the first two tokens and so on. last is set for the longest prefix.
func prefixesOf[T subject.Text](s T) iter.Seq2[T, bool] {
	return func(yield func(prefix T, last bool) bool) {
		prefix, rest, more := s[:0], s, true
		for n := 0; more && n < maxPrefixTokens; n++ {
			var token T
			end := len(s) - len(rest)
			if token, rest, more = subject.Cut(rest); string(token) == "*" || string(token) == ">" {
				break
			}
			if !yield(prefix, false) {
				return
			}
			prefix = s[:end+len(token)]
		}
		yield(prefix, true)
	}
}

// add adds a subject if n is 1, and removes it if n is -1.
func (p subjectPrefixes) add(pattern string, n int) {
	for prefix, last := range prefixesOf(pattern) {
		count := p[prefix]
		if count.total += n; last {
			count.exact += n
		}
		if p[prefix] = count; count.total == 0 {
			delete(p, prefix)
		}
	}
}

// mayOverlap returns false if it is certain that no subject in p overlaps with s.
func mayOverlap[T subject.Text](p subjectPrefixes, s T) bool {
	for prefix, last := range prefixesOf(s) {
		if count := p[string(prefix)]; count.exact > 0 || last && count.total > 0 {
			return true
		}
	}
	return false
}
