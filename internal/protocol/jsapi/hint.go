package jsapi

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxHinted limits the subjects in the result of SubjectsHint.
const maxHinted = 5

// SubjectsHint returns the end of an error text for a subject that no stream holds, such as `; streams hold "orders.>"`.
// list is the answer to StreamList. The subjects that begin like subj come first. Without subjects, the result is empty.
func SubjectsHint(list []byte, subj string) string {
	held := HeldSubjects(list)
	if len(held) == 0 {
		return ""
	}
	slices.SortFunc(held, func(a, b string) int {
		return cmp.Or(commonPrefixLen(b, subj)-commonPrefixLen(a, subj), strings.Compare(a, b))
	})
	var quoted []string
	for _, s := range held[:min(len(held), maxHinted)] {
		quoted = append(quoted, fmt.Sprintf("%.100q", s))
	}
	hint := "; streams hold " + strings.Join(quoted, ", ")
	if len(held) > maxHinted {
		hint += " and more, see 'vigil stream ls'"
	}
	return hint
}

// HeldSubjects returns the subjects of all streams in an answer to StreamList, or none if that is an error.
func HeldSubjects(list []byte) (held []string) {
	var page struct {
		Streams []Stream `json:"streams"`
	}
	if Decode(list, &page) != nil {
		return nil
	}
	for _, s := range page.Streams {
		held = append(held, s.Config.Subjects...)
	}
	return held
}

func commonPrefixLen(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// DomainHint returns the end of the error for a subject without a stream, if the JetStream of d has given that answer. A
// stream in an unreachable domain looks the same, and a second stream for its subjects would hide its failures.
func DomainHint(d Domain) string {
	if d == "" {
		return ""
	}
	return fmt.Sprintf(". Only the JetStream domain %.100q was checked: if another one has the stream, add none, and check the connection to it", d)
}
