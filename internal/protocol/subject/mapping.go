package subject

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A Mapping converts subjects. For example, the mapping from orders.*.new to new.$1 converts
// orders.eu.new to new.eu.
type Mapping struct {
	from, to   string
	isIdentity bool // each subject stays as it is; a reversed mapping can swap tokens although from and to are equal
	// wanted are the tokens of from, and made those of to.
	wanted, made []mappedToken
}

// mappedToken is a token of a pattern. A wildcard has the number of the token that it stands for: the
// wildcards of Mapping.from have the numbers 1, 2 and so on. Other tokens have the number 0.
type mappedToken struct {
	text   string
	number int
	// function computes the token, if it is not nil. number is then 0.
	function *function
}

// rest is the number of the wildcard >.
const rest = -1

// NewMapping returns the mapping of the subjects that match from. In to, $1 is the token for the first
// wildcard * of from; a wildcard * in to is the next one that was not used before. If from ends with >,
// to must end with it, too. A token of to can also be one of nats-server's functions, such as
// {{wildcard(1)}} or {{partition(10,1)}}.
func NewMapping(from, to string) (*Mapping, error) {
	for _, pattern := range []string{from, withoutCalls(to)} {
		if err := CheckPattern(pattern); err != nil {
			return nil, err
		}
	}
	m := &Mapping{from: from, to: to, isIdentity: from == to}
	count, hasRest := 0, false
	for token := range strings.SplitSeq(from, ".") {
		number := 0
		switch token {
		case "*":
			count++
			number = count
		case ">":
			number, hasRest = rest, true
		}
		m.wanted = append(m.wanted, mappedToken{text: token, number: number})
	}
	next, endsWithRest := 0, false
	for token := range strings.SplitSeq(to, ".") {
		number := 0
		var f *function
		switch {
		case token == "*":
			next++
			number = next
		case token == ">":
			number, endsWithRest = rest, true
		case strings.HasPrefix(token, "$"):
			if n, err := strconv.Atoi(token[1:]); err == nil {
				if number = n; n <= 0 {
					number = count + 1 // an error, see below
				}
			}
		case strings.Contains(token, "{{"):
			var err error
			if f, err = parseFunction(token, count); err != nil {
				return nil, fmt.Errorf("mapping to %q: %s: %w", to, token, err)
			}
			if f.name == "wildcard" {
				number, f = f.wildcards[0], nil
			}
		}
		if number > count {
			return nil, fmt.Errorf("mapping to %q: %s is not one of the %d wildcards * of %q", to, token, count, from)
		}
		m.made = append(m.made, mappedToken{token, number, f})
	}
	if hasRest != endsWithRest {
		return nil, fmt.Errorf("mapping from %q to %q: want the wildcard > at the end of both, or of none", from, to)
	}
	return m, nil
}

// NewTransform is like NewMapping, with the rules for the subject transforms of streams: an empty from
// matches all subjects, and to must not have the wildcard *.
func NewTransform(from, to string) (*Mapping, error) {
	if slices.Contains(strings.Split(to, "."), "*") {
		return nil, fmt.Errorf("mapping to %q: want {{wildcard(N)}} in place of *", to)
	}
	return NewMapping(cmp.Or(from, ">"), to)
}

// Matches reports whether m converts a subject.
func (m *Mapping) Matches(subject []byte) bool { return Match(m.from, subject) }

// Reverse returns the mapping that undoes m. Each wildcard of m must be used exactly once.
func (m *Mapping) Reverse() (*Mapping, error) {
	numbers := make(map[int]int) // the new number by the old one
	r := &Mapping{from: m.Pattern(), to: m.from, isIdentity: m.isIdentity}
	for _, t := range m.made {
		if t.function != nil {
			return nil, fmt.Errorf("mapping to %q: only the function wildcard can be undone", m.to)
		}
		if t.number > 0 {
			if numbers[t.number] != 0 {
				return nil, fmt.Errorf("mapping to %q: a wildcard of %q is used twice", m.to, m.from)
			}
			numbers[t.number] = len(numbers) + 1
			t.number = numbers[t.number]
		}
		r.wanted = append(r.wanted, t)
	}
	for _, t := range m.wanted {
		if t.number > 0 {
			if t.number = numbers[t.number]; t.number == 0 {
				return nil, fmt.Errorf("mapping to %q: not every wildcard of %q is used", m.to, m.from)
			}
		}
		r.made = append(r.made, t)
	}
	return r, nil
}

// Pattern returns the pattern that the converted subjects match.
func (m *Mapping) Pattern() string {
	tokens := make([]string, len(m.made))
	for i, t := range m.made {
		if t.function != nil && t.function.splits() {
			return strings.Join(append(tokens[:i], ">"), ".")
		}
		if tokens[i] = t.text; t.number > 0 || t.function != nil {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// MaxGrowth is how many bytes a mapping can add to a subject. Without a limit, a destination that repeats a wildcard could
// fill the memory.
const MaxGrowth = 64 << 10

// Append appends the converted subject to b. subject must match the pattern from which m maps.
//
// ok is false if the subject would grow by more than [MaxGrowth]. Append has then appended only a part of it, which is longer than
// MaxGrowth. The caller must not deliver or store a message with that part.
func (m *Mapping) Append(b, subject []byte) (_ []byte, ok bool) {
	if m.isIdentity {
		return append(b, subject...), true
	}
	limit := len(b) + len(subject) + MaxGrowth
	var few [8][]byte
	whole, values := subject, few[:0] // values has the tokens for the wildcards
	for _, t := range m.wanted {
		if t.number == rest {
			break // subject has the rest now
		}
		var token []byte
		if token, subject, _ = Cut(subject); t.number > 0 {
			values = append(values, token)
		}
	}
	for i, t := range m.made {
		if i > 0 {
			b = append(b, '.')
		}
		switch {
		case t.function != nil:
			b = t.function.append(b, whole, values)
		case t.number == 0:
			b = append(b, t.text...)
		case t.number == rest:
			b = append(b, subject...)
		default:
			b = append(b, values[t.number-1]...)
		}
		if len(b) > limit {
			return b, false
		}
	}
	return b, true
}
