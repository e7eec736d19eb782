package broker

//vigil:pure

import (
	"slices"

	"vigil/internal/protocol/subject"
)

// linkIndex has the links of an account. It finds those for a subject without comparing all of them. It never changes.
type linkIndex struct {
	all       []accountLink
	bySubject subject.Tree[*accountLink]
	exporters map[*accountState]bool // of the imported services
}

func newLinkIndex(links []accountLink) *linkIndex {
	x := &linkIndex{all: links, exporters: make(map[*accountState]bool)}
	for i := range links {
		l := &links[i]
		x.bySubject.Add(l.pattern, l)
		if l.service {
			x.exporters[l.to] = true
		}
	}
	return x
}

// match returns copies of the links whose pattern matches a subject.
func (x *linkIndex) match(published []byte) (links []accountLink) {
	subject.VisitOverlapping(&x.bySubject, published, func(l *accountLink) bool {
		if subject.Match(l.pattern, published) { // the tree compares only the first tokens
			links = append(links, *l)
		}
		return true
	})
	return links
}

// find returns the links for a subject, and those that name the JetStream domain of its alias, which may be nil. The
// latter have priority, so that no request is carried out twice, and no account gets a message in both spellings.
func (x *linkIndex) find(meaning, alias []byte) []accountLink {
	links := x.match(meaning)
	if alias == nil {
		return links
	}
	for _, named := range x.match(alias) {
		// $JS.> matches the alias of a put to a bucket, but must not give access to $KV.>.
		namesDomain := named.pattern != "$JS.>" && !subject.Match(named.pattern, meaning)
		if !namesDomain {
			continue
		}
		links = slices.DeleteFunc(links, func(l accountLink) bool {
			return l.alias == nil && l.service == named.service && (l.service || l.to == named.to)
		})
		named.alias = alias
		links = append(links, named)
	}
	return links
}
