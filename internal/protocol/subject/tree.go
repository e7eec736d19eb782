package subject

import "slices"

// Tree has values for subjects that can have wildcards, by their tokens: the subjects of streams, or the filters
// of consumers. So a search need not visit all of them. The zero value is an empty tree.
type Tree[V comparable] struct {
	children   map[string]*Tree[V] // by the next token, unless it is a wildcard
	star, rest *Tree[V]            // the next token is * or >
	values     []V                 // of the subjects that end at this node
}

// MaxTreeTokens limits the memory for a subject with very many tokens. The tree treats further tokens like ">".
const MaxTreeTokens = 16

// treeTokens returns the path of a subject in the tree.
func treeTokens(pattern string) (tokens []string) {
	for more := true; more; {
		if len(tokens) == MaxTreeTokens {
			return append(tokens, ">")
		}
		var token string
		token, pattern, more = Cut(pattern)
		tokens = append(tokens, token)
		more = more && token != ">" // as in Overlap, also for an invalid pattern
	}
	return tokens
}

func (t *Tree[V]) child(token string) *Tree[V] {
	switch token {
	case "*":
		return t.star
	case ">":
		return t.rest
	}
	return t.children[token]
}

// setChild sets the node for a token. nil removes it.
func (t *Tree[V]) setChild(token string, child *Tree[V]) {
	switch {
	case token == "*":
		t.star = child
	case token == ">":
		t.rest = child
	case child == nil:
		delete(t.children, token)
	case t.children == nil:
		t.children = map[string]*Tree[V]{token: child}
	default:
		t.children[token] = child
	}
}

// IsEmpty reports whether the tree has no values.
func (t *Tree[V]) IsEmpty() bool {
	return len(t.children) == 0 && t.star == nil && t.rest == nil && len(t.values) == 0
}

// Add adds a value for a pattern. A pattern can have several values.
func (t *Tree[V]) Add(pattern string, v V) {
	for _, token := range treeTokens(pattern) {
		if t.child(token) == nil {
			t.setChild(token, new(Tree[V]))
		}
		t = t.child(token)
	}
	t.values = append(t.values, v)
}

// Remove undoes Add.
func (t *Tree[V]) Remove(pattern string, v V) { t.removeAt(treeTokens(pattern), v) }

func (t *Tree[V]) removeAt(tokens []string, v V) {
	if len(tokens) == 0 {
		last := len(t.values) - 1
		t.values[slices.Index(t.values, v)] = t.values[last]
		t.values = slices.Delete(t.values, last, last+1)
		return
	}
	child := t.child(tokens[0])
	child.removeAt(tokens[1:], v)
	if child.IsEmpty() {
		t.setChild(tokens[0], nil)
	}
}

// VisitOverlapping calls visit with the value of each subject in t that overlaps with a pattern. Subjects with more than
// MaxTreeTokens tokens can cause further calls. If visit returns false, VisitOverlapping returns false at once.
func VisitOverlapping[V comparable, T Text](t *Tree[V], pattern T, visit func(V) bool) bool {
	return visitCounted(t, pattern, nil, visit)
}

// SearchOverlapping is like VisitOverlapping, but it counts its comparisons, and ends if they exceed their limit.
func SearchOverlapping[V comparable](t *Tree[V], pattern string, count *Comparisons, visit func(V)) {
	count.allowFor(pattern)
	visitCounted(t, pattern, count, func(v V) bool {
		visit(v)
		return count.add(1)
	})
}

// visitCounted does the work of VisitOverlapping and SearchOverlapping. count can be nil.
func visitCounted[V comparable, T Text](t *Tree[V], pattern T, count *Comparisons, visit func(V) bool) bool {
	token, rest, more := Cut(pattern)
	if !count.AddText(len(token)) {
		return false
	}
	below := func(child *Tree[V]) bool {
		switch {
		case child == nil:
			return true
		case string(token) == ">":
			return child.visitValues(visit) && visitCounted(child, token, count, visit)
		case more:
			return visitCounted(child, rest, count, visit)
		}
		return child.visitValues(visit)
	}
	if t.rest != nil && !t.rest.visitValues(visit) || !below(t.star) {
		return false
	}
	if string(token) != "*" && string(token) != ">" {
		return below(t.children[string(token)])
	}
	for _, child := range t.children {
		if !count.add(1) || !below(child) {
			return false
		}
	}
	return true
}

func (t *Tree[V]) visitValues(visit func(V) bool) bool {
	for _, v := range t.values {
		if !visit(v) {
			return false
		}
	}
	return true
}

const (
	// MaxComparisons limits the comparisons of tokens for all searches with one Comparisons, apart from those that
	// grow only with the number of searches. They take less than 0.1 s.
	MaxComparisons = 1 << 20
	// bytesPerComparison is the length of text that counts as one comparison.
	bytesPerComparison = 16
)

// Comparisons counts the comparisons of some searches. After the limit is exceeded, the results of searches are incomplete.
// A nil pointer has no limit.
type Comparisons struct {
	done int
	// extra raises the limit.
	extra int
}

// add counts comparisons. It returns false if the limit is exceeded.
func (c *Comparisons) add(n int) bool {
	if c == nil {
		return true
	}
	c.done += n
	return !c.Exceeded()
}

// AddText counts a comparison that reads the given number of bytes. It returns false if the limit is exceeded.
func (c *Comparisons) AddText(bytes int) bool { return c.add(1 + bytes/bytesPerComparison) }

// allowFor raises the limit by the comparisons that a search for a pattern needs in an ordinary list.
func (c *Comparisons) allowFor(pattern string) { c.extra += 2 * len(pattern) }

// Exceeded reports whether the limit is exceeded.
func (c *Comparisons) Exceeded() bool { return c.done > MaxComparisons+c.extra }

// Count returns the number of comparisons so far.
func (c *Comparisons) Count() int { return c.done }
