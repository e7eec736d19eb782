package jetstream

import (
	"slices"

	"vigil/internal/subject"
)

// subjectTree has the subjects of all streams, by their tokens. So a search for a subject need not visit all streams.
// The zero value is an empty tree.
type subjectTree struct {
	children map[string]*subjectTree
	// streams has the name of a stream for each subject that ends at this node.
	streams []string
}

// maxTreeTokens limits the memory for a subject with very many tokens. The tree treats further tokens like ">".
const maxTreeTokens = 16

// add adds a subject of a stream.
func (t *subjectTree) add(pattern, stream string) {
	for _, token := range treeTokens(pattern) {
		if t.children == nil {
			t.children = make(map[string]*subjectTree)
		}
		if t.children[token] == nil {
			t.children[token] = new(subjectTree)
		}
		t = t.children[token]
	}
	t.streams = append(t.streams, stream)
}

// remove undoes add.
func (t *subjectTree) remove(pattern, stream string) { t.removeAt(treeTokens(pattern), stream) }

func (t *subjectTree) removeAt(tokens []string, stream string) {
	if len(tokens) == 0 {
		i := slices.Index(t.streams, stream)
		t.streams = slices.Delete(t.streams, i, i+1)
		return
	}
	child := t.children[tokens[0]]
	if child.removeAt(tokens[1:], stream); len(child.children) == 0 && len(child.streams) == 0 {
		delete(t.children, tokens[0])
	}
}

// treeTokens returns the path of a subject in the tree.
func treeTokens(pattern string) (tokens []string) {
	for more := true; more; {
		if len(tokens) == maxTreeTokens {
			return append(tokens, ">")
		}
		var token string
		token, pattern, more = subject.Cut(pattern)
		tokens = append(tokens, token)
	}
	return tokens
}

// appendOverlapping appends the stream of each subject in t that overlaps with a pattern. Subjects with more than
// maxTreeTokens tokens can add further streams.
func appendOverlapping[T subject.Text](streams []string, t *subjectTree, pattern T) []string {
	token, rest, more := subject.Cut(pattern)
	visit := func(child *subjectTree) {
		switch {
		case child == nil:
		case string(token) == ">":
			streams = appendOverlapping(append(streams, child.streams...), child, token)
		case more:
			streams = appendOverlapping(streams, child, rest)
		default:
			streams = append(streams, child.streams...)
		}
	}
	if all := t.children[">"]; all != nil {
		streams = append(streams, all.streams...)
	}
	if string(token) != "*" && string(token) != ">" {
		visit(t.children[string(token)])
		visit(t.children["*"])
		return streams
	}
	for name, child := range t.children {
		if name != ">" {
			visit(child)
		}
	}
	return streams
}

// streamsNear returns at least the streams that have a subject which overlaps with a pattern, sorted by name.
func streamsNear[T subject.Text](e *engine, pattern T) (streams []*stream) {
	names := appendOverlapping(nil, &e.subjects, pattern)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s := e.streams[name]; s != nil { // otherwise it is suspended
			streams = append(streams, s)
		}
	}
	return streams
}

// streamsOf returns the streams that store messages to a subject.
func (e *engine) streamsOf(target []byte) []*stream {
	return slices.DeleteFunc(streamsNear(e, target), func(s *stream) bool { return !s.config.stores(target) })
}

// streamsOverlapping returns the streams that store some of the subjects that match a pattern, sorted by name.
func (e *engine) streamsOverlapping(pattern string) []*stream {
	return slices.DeleteFunc(streamsNear(e, pattern), func(s *stream) bool { return !s.config.overlaps(pattern) })
}
