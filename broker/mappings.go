package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"vigil/internal/subject"
)

// subjectMappings are the mappings of an account, in a form that is quick to use.
type subjectMappings []subjectMapping

type subjectMapping struct {
	pattern string
	to      []mappedShare
}

// mappedShare is a destination of a mapping. For each message, apply draws a number from 0 to 99, and
// uses the first destination with number < below. For shares of 30 % and 70 %, below is 30 and 100.
type mappedShare struct {
	below   int
	mapping *subject.Mapping
}

// newSubjectMappings checks and converts the mappings of an account. It leaves out invalid mappings, and
// returns an error for them.
func newSubjectMappings(list []Mapping) (mappings subjectMappings, err error) {
	for _, m := range list {
		converted, invalid := newSubjectMapping(m)
		if invalid != nil {
			err = errors.Join(err, fmt.Errorf("mapping of %q: %w", m.Subject, invalid))
			continue
		}
		mappings = append(mappings, converted)
	}
	// Subjects without wildcards come first, because apply uses the first match.
	slices.SortStableFunc(mappings, func(a, b subjectMapping) int {
		switch aWild, bWild := subject.HasWildcard(a.pattern), subject.HasWildcard(b.pattern); {
		case aWild == bWild:
			return 0
		case bWild:
			return -1
		}
		return 1
	})
	return mappings, err
}

func newSubjectMapping(m Mapping) (subjectMapping, error) {
	converted, sum, seen := subjectMapping{pattern: m.Subject}, 0, make(map[string]bool)
	for _, to := range m.To {
		share, err := subject.NewMapping(m.Subject, to.Subject)
		switch sum += to.Percent; {
		case err != nil:
			return converted, err
		case to.Percent < 0 || sum > 100:
			return converted, errors.New("want at most 100 percent for all new subjects together")
		case seen[to.Subject]:
			return converted, fmt.Errorf("the new subject %q is listed twice", to.Subject)
		}
		seen[to.Subject] = true
		converted.to = append(converted.to, mappedShare{sum, share})
	}
	// The remaining messages keep their subject. But if that subject has a share of its own, they
	// are dropped, see Mapping.To.
	if sum == 100 || seen[m.Subject] {
		return converted, nil
	}
	own, err := subject.NewMapping(m.Subject, m.Subject)
	converted.to = append(converted.to, mappedShare{100, own})
	return converted, err
}

// sharesOf returns the destinations of the first mapping that matches a subject, or nil.
func (m subjectMappings) sharesOf(published []byte) []mappedShare {
	if i := slices.IndexFunc(m, func(m subjectMapping) bool { return subject.Match(m.pattern, published) }); i >= 0 {
		return m[i].to
	}
	return nil
}

// apply returns the new subject of a published message, which it writes to buf. If no mapping matches,
// apply returns published. The result is empty if the mapping drops the message.
func (m subjectMappings) apply(buf *[]byte, published []byte) []byte {
	shares := m.sharesOf(published)
	if shares == nil {
		return published
	}
	random := rand.IntN(100)
	for _, share := range shares {
		if random < share.below {
			*buf = share.mapping.Append((*buf)[:0], published)
			return *buf
		}
	}
	return nil
}
