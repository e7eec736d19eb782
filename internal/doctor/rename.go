package doctor

//vigil:pure

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	subjects "vigil/internal/protocol/subject"
)

// This file computes the subjects that mappings, imports and transforms make. Unlike a message, the doctor's subject may
// have wildcards.

// rename returns the subject that a rule from one wildcard subject to another makes of subject, which must
// overlap from. If to is "", the subject stays. If exact is false, renamed is a guess.
func rename(subject, from, to string) (renamed string, exact bool) {
	stars, rest := wildcardValues(subject, from)
	to = cmp.Or(to, from)
	// A server reports an import with * in place of $1 and $2, so their order is unknown.
	exact = to == from || strings.HasSuffix(to, "."+from) || len(stars) < 2 || !slices.Contains(strings.Split(to, "."), "*")
	var tokens []string
	next := 0 // index of the value for the next *
	for token := range strings.SplitSeq(to, ".") {
		switch n := wildcardNumber(token); {
		case token == "*" && next < len(stars):
			token = stars[next]
			next++
		case token == ">":
			token = rest
		case n >= 1 && n <= len(stars):
			token = stars[n-1]
		case strings.HasPrefix(token, "{{") && to != from:
			name, _ := parseCall(token)
			result := call(subject, from, token)
			if result == "" && name != "partition" && name != "random" { // the result may have several tokens
				return strings.Join(append(tokens, ">"), "."), false
			}
			token, exact = cmp.Or(result, "*"), exact && result != ""
		}
		tokens = append(tokens, token)
	}
	return strings.Join(tokens, "."), exact
}

// wildcardValues returns the tokens of subject for each * of pattern, and those for its >.
func wildcardValues(subject, pattern string) (stars []string, rest string) {
	tokens := strings.Split(subject, ".")
	for i, want := range strings.Split(pattern, ".") {
		i = min(i, len(tokens)-1) // a shorter subject ends with >
		switch {
		case want == ">":
			return stars, strings.Join(tokens[i:], ".")
		case want == "*" && tokens[i] == ">":
			stars = append(stars, "*")
		case want == "*":
			stars = append(stars, tokens[i])
		}
	}
	return stars, ">"
}

// wildcardNumber returns 2 for the tokens $2 and {{wildcard(2)}}, and 0 for tokens of other forms.
func wildcardNumber(token string) int {
	digits, ok := strings.CutPrefix(token, "$")
	if name, args := parseCall(token); name == "wildcard" {
		digits, ok = args[0], true
	}
	if n, err := strconv.Atoi(digits); ok && err == nil {
		return n
	}
	return 0
}

// maxPartitions is the maximum number of partitions for which the doctor looks for a receiver, one by one.
const maxPartitions = 256

// partitions returns to once for each value of its first function partition or random that subject does not determine.
// It returns only to if there is no such function, or if it has too many values.
func partitions(subject, from, to string) (all []string) {
	tokens := strings.Split(to, ".")
	for i, token := range tokens {
		name, args := parseCall(token)
		if name != "partition" && name != "random" || call(subject, from, token) != "" {
			continue
		}
		if n, _ := strconv.Atoi(args[0]); n <= maxPartitions {
			for value := range max(n, 1) {
				tokens[i] = strconv.Itoa(value)
				all = append(all, strings.Join(tokens, "."))
			}
			return all
		}
	}
	return []string{to}
}

// parseCall splits a token such as {{partition(10,1)}}. name is in lower case, and "" for other tokens. A function has at
// least one argument.
func parseCall(token string) (name string, args []string) {
	text, isCall := strings.CutPrefix(strings.ToLower(strings.ReplaceAll(token, " ", "")), "{{")
	if !isCall {
		return "", nil
	}
	name, list, _ := strings.Cut(strings.TrimSuffix(text, ")}}"), "(")
	return name, strings.Split(list, ",")
}

// call returns the result of the function in token, or "" if subject does not determine it.
func call(subject, from, token string) string {
	stars, rest := wildcardValues(subject, from)
	subject, _ = rename(subject, from, "") // only the part that matches from
	name, args := parseCall(token)
	inputs := args[:1] // numbers of the wildcards that the function reads; without any, it reads the whole subject
	if name == "partition" {
		inputs = args[1:]
	}
	readsWildcard := len(inputs) == 0 && subjects.HasWildcard(subject) || slices.ContainsFunc(inputs, func(number string) bool {
		n, _ := strconv.Atoi(number)
		return n < 1 || n > len(stars) || stars[n-1] == "*"
	})
	suffix := ""
	if slices.Contains(strings.Split(from, "."), ">") { // a mapping must keep this wildcard
		token, suffix = token+".>", "."+rest
	}
	mapping, err := subjects.NewMapping(from, token)
	if err != nil || readsWildcard || name == "random" {
		return ""
	}
	mapped, ok := mapping.Append(nil, []byte(subject))
	if !ok {
		return ""
	}
	return strings.TrimSuffix(string(mapped), suffix)
}
