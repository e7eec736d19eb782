package lines_test

import (
	"slices"
	"testing"
	"time"
)

// After a short isolation, a server answers PINGs while its routes still wait for TCP. A second fault then loses the
// messages in them.
func TestWindowBeginsBeforeARecentSilence(t *testing.T) {
	const silenceAt = 3 * sec
	for _, host := range []hostKind{subscriber, noSecondLine, guardOption, proxy} {
		for _, c := range []struct {
			lossAt          time.Duration
			includesSilence bool
		}{{5 * sec, true}, {20 * sec, false}} {
			w := run(script{1, host, ms, ms, "c", 0, []fault{{silenceAt, isolate, own, 1300 * ms}, {c.lossAt, isolate, own, 9 * sec}}})
			last := w.reports[len(w.reports)-1]
			if w.broken != "" || last.covers(epoch.Add(silenceAt), epoch.Add(silenceAt)) != c.includesSilence {
				t.Errorf("the last window must include the first silence: %t\n%s", c.includesSilence, w.transcript())
			}
		}
	}
}

// A server that was cut off answers before its routes work. Until then it can lack the messages of any publisher.
func TestWindowLastsUntilTheNewServerHasItsRoutes(t *testing.T) {
	isolation := fault{3 * sec, isolate, own, 7 * sec}
	routesBackAt := epoch.Add(isolation.settledAt())
	for _, host := range []hostKind{subscriber, redundant, noSecondLine, guardOption, guardSubscribe} {
		w := run(script{1, host, ms, ms, "a", twoServers, []fault{isolation, {11 * sec, kill, own, 20 * sec}}})
		isCovered := slices.ContainsFunc(w.reports, func(r report) bool { return r.covers(routesBackAt, routesBackAt) })
		if w.broken != "" || !isCovered {
			t.Errorf("a window must last until %v:\n%s", isolation.settledAt(), w.transcript())
		}
	}
}

// Both new lines lack the messages of a publisher at the old server, until its routes work again.
func TestProtectionWarnsOfASilentServer(t *testing.T) {
	isolation := fault{3 * sec, isolate, own, 4 * sec}
	for _, host := range []hostKind{redundant, guardSubscribe} {
		w := run(script{1, host, ms, ms, "a", 0, []fault{isolation}})
		if w.broken != "" || len(w.protections) < 2 {
			t.Fatalf("want protection before and after the loss:\n%s", w.transcript())
		}
		before, after := w.protections[0], w.protections[1]
		namesServer := slices.Equal(after.SilentServers, []string{"a"})
		if before.PublishersAtRisk || !after.PublishersAtRisk || !namesServer {
			t.Errorf("only the second event must warn of server a: %+v, %+v", before, after)
		}
	}
}
