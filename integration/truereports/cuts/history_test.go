//go:build slow

package cuts_test

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"
)

// payload returns message n: a checksum, its number, and padding of varying length.
func payload(n int) []byte {
	body := strconv.Itoa(n) + " " + strings.Repeat("x", n*7919%97)
	return fmt.Appendf(nil, "%08x %s", crc32.ChecksumIEEE([]byte(body)), body)
}

// number returns the number of a message, or an error if the message is corrupt.
func number(data []byte) (int, error) {
	sum, body, _ := strings.Cut(string(data), " ")
	text, _, _ := strings.Cut(body, " ")
	n, err := strconv.Atoi(text)
	if err != nil || fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(body))) != sum {
		return 0, fmt.Errorf("corrupt: %q", data)
	}
	return n, nil
}

// deafWindow is a deaf window that a subscriber has reported.
type deafWindow struct{ from, to time.Time }

// history has the published and the received messages.
type history struct {
	published   []time.Time  // when message n was passed to Publish
	atRisk      map[int]bool // messages that the publisher has reported as perhaps lost
	confirmed   bool         // the publisher sends unconfirmed messages again
	steady      []int        // received on a connection that was never cut
	routed      []time.Time  // when each message of steady arrived; the broker had it by then
	unique      []int        // the same with the option DropRepeats
	cut         []int        // received on a connection that was cut
	deafWindows []deafWindow // reported by the subscriber whose connection was cut
	corrupt     []string
}

// slack is the maximum difference between the times at which two connections get the same message.
const slack = 100 * time.Millisecond

// check returns the errors in a history.
func (h *history) check() (wrong []string) {
	complain := func(format string, args ...any) {
		if len(wrong) < 20 {
			wrong = append(wrong, fmt.Sprintf(format, args...))
		}
	}
	for _, c := range h.corrupt {
		complain("%s", c)
	}
	h.order(complain, "the connection never cut", h.steady, h.confirmed)
	h.order(complain, "the one that drops repeats", h.unique, false)
	h.order(complain, "the connection that was cut", h.cut, h.confirmed)

	steady, unique, cut := set(h.steady), set(h.unique), set(h.cut)
	routed := make(map[int]time.Time, len(h.steady))
	for k, n := range h.steady {
		routed[n] = h.routed[k]
	}
	for n, at := range h.published {
		lost := !steady[n]
		switch {
		case lost && h.confirmed:
			complain("message %d is lost, although Confirmed is set", n)
		case lost && !h.atRisk[n]:
			complain("message %d is lost, and was not reported as at risk", n)
		case !lost && !unique[n]:
			complain("message %d was dropped as a repeat", n)
		case !lost && !cut[n] && !h.confirmed && !h.isDeaf(at, routed[n]):
			complain("message %d is missing on the connection that was cut, outside its deaf windows", n)
		}
	}
	return wrong
}

// order checks that only published numbers arrive, once and in order. A message at risk may arrive late: the broker may
// still handle data of a connection that has ended. With repeats, such a message may arrive among those that are sent
// again on the next connection. Then the first arrival of each number must still be after that of the previous one.
func (h *history) order(complain func(string, ...any), who string, numbers []int, repeats bool) {
	next := 0
	came := make(map[int]bool, len(numbers))
	for _, n := range numbers {
		switch {
		case n < 0 || n >= len(h.published):
			complain("%s: message %d was never published", who, n)
			continue
		case came[n] && !repeats:
			complain("%s: message %d arrives twice", who, n)
		case n < next && !repeats && h.atRisk[n]:
			came[n] = true
			continue
		case n < next && !repeats:
			complain("%s: message %d arrives after message %d", who, n, next-1)
		case repeats && n > 0 && !came[n-1] && !h.skips(who):
			complain("%s: message %d arrives before message %d", who, n, n-1)
		}
		came[n] = true
		next = n + 1
	}
}

// skips reports whether a connection may miss messages: those that were cut may, within their deaf windows.
func (h *history) skips(who string) bool { return strings.Contains(who, "was cut") }

// isDeaf reports whether a deaf window of the connection that was cut overlaps these times.
func (h *history) isDeaf(from, to time.Time) bool {
	return slices.ContainsFunc(h.deafWindows, func(s deafWindow) bool {
		return to.After(s.from.Add(-slack)) && from.Before(s.to.Add(slack))
	})
}

func set(numbers []int) map[int]bool {
	s := make(map[int]bool, len(numbers))
	for _, n := range numbers {
		s[n] = true
	}
	return s
}
