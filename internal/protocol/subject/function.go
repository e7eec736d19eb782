package subject

//vigil:pure

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

// function is a token such as {{partition(10,1)}} in the destination of a mapping.
type function struct {
	name string // in lower case
	// wildcards has the numbers of the wildcards whose tokens the function reads.
	wildcards []int
	// n is the number of partitions or random values, or a length in bytes.
	n         int
	separator []byte // only for split
}

// cutCall returns the text between the braces of a token such as {{wildcard(1)}}.
func cutCall(token string) (call string, ok bool) {
	call, opened := strings.CutPrefix(token, "{{")
	call, closed := strings.CutSuffix(call, "}}")
	return strings.TrimSpace(call), opened && closed
}

// CheckNoFunction returns an error if a token of the pattern is a function, such as {{account-hash()}}. nats-server
// replaces these in some rules. As plain text, the token would not match the subjects that the rule is meant for.
func CheckNoFunction(pattern string) error {
	for token := range strings.SplitSeq(pattern, ".") {
		if call, ok := cutCall(token); ok && strings.HasSuffix(call, ")") {
			return fmt.Errorf("not supported: the function %q; write its value instead", token)
		}
	}
	return nil
}

// withoutCalls replaces each function in a pattern by a wildcard. Unlike other tokens, a function can
// contain spaces.
func withoutCalls(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if _, ok := cutCall(token); ok {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// parseFunction parses a token. wildcards is the number of wildcards * in the mapping's source.
func parseFunction(token string, wildcards int) (*function, error) {
	call, isCall := cutCall(token)
	name, list, _ := strings.Cut(call, "(")
	list, closed := strings.CutSuffix(list, ")")
	if !isCall || !closed {
		return nil, errors.New("want a whole token of the form {{name(arguments)}}")
	}
	f, args := &function{name: strings.ToLower(strings.TrimSpace(name))}, strings.Split(list, ",")
	// The arguments: n, if the function has it, and the numbers of wildcards.
	n, numbers, want := "0", args[:1], 2
	switch f.name {
	case "wildcard":
		want = 1
	case "random":
		n, numbers, want = args[0], nil, 1
	case "partition":
		n, numbers, want = args[0], args[1:], len(args)
	case "left", "right", "splitfromleft", "splitfromright", "slicefromleft", "slicefromright":
		n = args[len(args)-1]
	case "split":
		f.separator = []byte(strings.TrimSpace(args[len(args)-1]))
	default:
		return nil, errors.New("unknown function")
	}
	if len(args) != want {
		return nil, fmt.Errorf("want %d arguments", want)
	}
	value, err := strconv.ParseUint(strings.TrimSpace(n), 10, 31)
	if err != nil {
		return nil, fmt.Errorf("%q is not a number from 0 to 2147483647", n)
	}
	f.n = int(value)
	for _, text := range numbers {
		number, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || number < 1 || number > wildcards {
			return nil, fmt.Errorf("%q is not one of the %d wildcards *", text, wildcards)
		}
		f.wildcards = append(f.wildcards, number)
	}
	return f, nil
}

// splits reports whether the result can have several tokens.
func (f *function) splits() bool {
	return strings.HasPrefix(f.name, "split") || strings.HasPrefix(f.name, "slice")
}

// append appends the result for a subject to b. values has the subject's tokens for the wildcards.
func (f *function) append(b, subject []byte, values [][]byte) []byte {
	switch f.name {
	case "random":
		return strconv.AppendInt(b, int64(rand.IntN(max(f.n, 1))), 10)
	case "partition":
		hash := fnv.New32a() // as in nats-server, so that a subject stays in its partition
		if len(f.wildcards) == 0 {
			hash.Write(subject)
		}
		for _, number := range f.wildcards {
			hash.Write(values[number-1])
		}
		return strconv.AppendUint(b, uint64(hash.Sum32())%uint64(max(f.n, 1)), 10)
	case "split":
		return appendSplit(b, values[f.wildcards[0]-1], f.separator)
	}
	token, n := values[f.wildcards[0]-1], f.n
	if n == 0 || n >= len(token) {
		return append(b, token...)
	}
	switch f.name {
	case "left":
		return append(b, token[:n]...)
	case "right":
		return append(b, token[len(token)-n:]...)
	case "splitfromleft":
		return appendSlices(b, token, n, len(token))
	case "splitfromright":
		return appendSlices(b, token, len(token)-n, n)
	case "slicefromleft":
		return appendSlices(b, token, n, n)
	}
	return appendSlices(b, token, (len(token)-1)%n+1, n) // slicefromright: the first token is the short one
}

// appendSlices appends text as several tokens. The first one has the length first. The others have
// at most the length others.
func appendSlices(b, text []byte, first, others int) []byte {
	b = append(b, text[:first]...)
	for i := first; i < len(text); i += others {
		b = append(append(b, '.'), text[i:min(i+others, len(text))]...)
	}
	return b
}

// appendSplit appends the parts of text between the separators as tokens, except empty ones. If text
// has only separators, it stays as it is: a subject cannot have an empty token.
func appendSplit(b, text, separator []byte) []byte {
	start := len(b)
	for part := range bytes.SplitSeq(text, separator) {
		if len(part) > 0 && len(b) > start {
			b = append(b, '.')
		}
		b = append(b, part...)
	}
	if len(b) == start {
		return append(b, text...)
	}
	return b
}
