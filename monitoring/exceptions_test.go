//go:build slow

package monitoring

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	serverStaysDown = "One server of a cluster stays down. Watch the servers with prometheus-nats-exporter."
	unreadChannel   = "With the guard, a program stops reading a channel or a synchronous subscription."
	unlistedProgram = "A program that shares a proxy ends, and `--expect` does not list it."
	// A recording cannot show this, because the timers of its program do not advance.
	alertEndsEarly = "Such a program's alert ends after 15 minutes. That for a deleted consumer ends after an hour, or with any new `Consume` at its stream."
)

// unalerted has the faults that may have no alert, in the words of the manual.
var unalerted = []string{
	"A stream removes jobs before `Workers` gets them.",
	"A publisher stops publishing, or a program is down for less than 2 minutes.",
	"No instance of a job has ever started, unless it is `vigil-proxy`.",
	"A program behind the proxy hangs, but its NATS library still answers PINGs, or it has no subscriptions.",
	unreadChannel,
	unlistedProgram,
	alertEndsEarly,
	"With the guard or the proxy, a server's limit refused a subscription over 5 minutes ago.", // the error names none
	"A plain subscription's server has lost its routes.",
	"A reader has one of the unreported faults.",
	serverStaysDown,
}

// TestAlertsOfRealPrograms checks that the lasting alerts fire after 15 minutes.
func TestEachLastingFaultHasAnAlertOrAnException(t *testing.T) {
	for _, s := range situations {
		needsException := !s.isBrief && s.lasting == ""
		if needsException != slices.Contains(unalerted, s.exception) {
			t.Errorf("%s: needs an exception: %v; has %q", s.name, needsException, s.exception)
		}
	}
}

func TestManualListsTheExceptions(t *testing.T) {
	_, rest, _ := strings.Cut(readFile(t, "../docs/operations.md"), "**No alert fires** in these cases:\n\n- ")
	list, _, _ := strings.Cut(rest, "\n\n")
	list = regexp.MustCompile(`\[(.*?)\]\(.*?\)`).ReplaceAllString(list, "$1") // links
	if want := strings.Join(unalerted, "\n- "); list != want {
		t.Errorf("the manual has:\n- %s\nwant:\n- %s", list, want)
	}
}
