package lines_test

import (
	"strings"
	"testing"
)

// cases must keep all rules. Their events, which end with a full stop, must begin with want. Run one with -v for its transcript.
var cases = []struct {
	name   string
	script script
	want   string
}{
	{"false doubt", script{1, subscriber, ms, ms, "b", idleEnd, []fault{{3 * sec, pause, own, 1400 * ms}}},
		"."},
	{"power loss", script{1, subscriber, ms, ms, "b", 0, []fault{{3 * sec, powerLoss, own, 9 * sec}}},
		"lost a1, resumed at b1 early with a window."},
	{"power loss without a second line", script{1, noSecondLine, ms, ms, "b", 0, []fault{{3 * sec, powerLoss, own, 9 * sec}}},
		"lost a1, resumed at b1 with a window."},
	{"stalled route", script{1, redundant, ms, ms, "b", twoServers, []fault{{3 * sec, stallRoute, own, 20 * sec}}},
		"protected by b1, main behind, lost a1, unprotected, resumed at b1,"},
	{"kill", script{1, redundant, ms, ms, "c", 0, []fault{{3 * sec, kill, own, 9 * sec}}},
		"protected by b1, lost a1, unprotected, resumed at b1, protected by c1."},
	{"second server fails first", script{1, redundant, ms, ms, "c", 0, []fault{{3 * sec, powerLoss, spare, 20 * sec}, {9 * sec, powerLoss, own, 20 * sec}}},
		"protected by b1, unprotected, protected by c1, lost a1, unprotected, resumed at c1,"},
	{"long round trip", script{1, redundant, 100 * ms, ms, "c", 0, []fault{{3 * sec, powerLoss, own, 9 * sec}}},
		"protected by b1, lost a1, unprotected, resumed at b1, protected by c1."},
	{"guard waits for a paused server", script{1, guardOption, ms, ms, "b", 0, []fault{{3 * sec, pause, own, 5 * sec}}},
		"lost a1, revived with a window."},
	{"long pause", script{1, guardOption, ms, ms, "b", 0, []fault{{3 * sec, pause, own, 12 * sec}}},
		"lost a1, resumed at b1 with a window."},
	{"guard moves to the second server", script{1, guardSubscribe, ms, ms, "b", twoServers, []fault{{3 * sec, kill, own, 9 * sec}}},
		"protected by b1, lost a1, unprotected, resumed at b1 with a window,"},
	{"cut heals", script{1, guardOption, ms, ms, "a", twoServers, []fault{{sec, kill, spare, 20 * sec}, {3 * sec, cut, own, 4 * sec}}},
		"lost a1, revived with a window."},
	{"short cut", script{1, noSecondLine, ms, ms, "b", 0, []fault{{3 * sec, cut, own, 1600 * ms}}},
		"lost a1, revived"},
	{"short cut of the guard", script{1, guardOption, ms, ms, "b", 0, []fault{{3 * sec, cut, own, 1600 * ms}}},
		"lost a1, revived"},
	{"short cut in one direction", script{5574, redundant, 10 * ms, 50 * ms, "abc", 0, []fault{{3 * sec, cutUp, own, 1742 * ms}}}, ""},
	{"short cut looks like a pause", script{16350, redundant, 50 * ms, 50 * ms, "a", twoServers, []fault{{1854 * ms, cutDown, own, 1573 * ms}}},
		"protected by b1, lost a1, revived"},
	{"short cut without PausedWait", script{16350, noSecondLine, 50 * ms, 50 * ms, "a", twoServers | noPausedWait, []fault{{1854 * ms, cutDown, own, 1573 * ms}}},
		"lost a1, revived"},
	{"short cut during an upload", script{1, publisher, ms, ms, "b", slowUpload, []fault{{3 * sec, cut, own, 1400 * ms}}},
		"lost a1, revived"},
	{"short cut just before a PING", script{1, publisher, ms, ms, "b", publishing, []fault{{3500 * ms, cut, own, 1400 * ms}}},
		"lost a1, revived"},
	{"power loss just before a PING", script{1, publisher, ms, ms, "b", publishing, []fault{{3500 * ms, powerLoss, own, 9 * sec}}},
		"lost a1, resumed at b1"},
	{"power loss in a pause", script{1, publisher, ms, ms, "b", publishing, []fault{{3 * sec, pause, own, 9 * sec}, {4100 * ms, powerLoss, own, 9 * sec}}},
		"lost a1, resumed at b1"},
	{"kill while the second line begins", script{5, redundant, 100 * ms, ms, "bc", fastFlow, []fault{{530 * ms, kill, own, 9 * sec}}}, ""},
	{"no login works", script{1160, guardSubscribe, 50 * ms, ms, "abc", 0,
		[]fault{{5634 * ms, cut, own, 7127 * ms}, {5212 * ms, refuseLogins, own, 15266 * ms}}}, ""},
	{"flow begins after the lines are in step", script{15564, redundant, 50 * ms, 50 * ms, "a", equalMessages | fastFlow,
		[]fault{{1531 * ms, pauseEndsRoutes, own, 2197 * ms}}}, ""},
	{"both servers fail", script{1, redundant, ms, ms, "c", 0, []fault{{3 * sec, pause, own, 3 * sec}, {3300 * ms, cut, spare, 4 * sec}}},
		"protected by b1, lost a1, unprotected, revived"},
	{"proxy waits for a paused server", script{1, proxy, ms, ms, "a", 0, []fault{{3 * sec, pause, own, 5 * sec}}},
		"lost a1, revived with a window."},
	{"restart at the same address", script{1, proxy, ms, ms, "a", twoServers, []fault{{sec, kill, spare, 20 * sec}, {3 * sec, powerLoss, own, 3500 * ms}}},
		"lost a1, resumed at a2 with a window."},

	{"subscriber in a long hang", script{1, subscriber, ms, ms, "a", singleServer, []fault{{3 * sec, pause, own, 600 * sec}}},
		"lost a1, revived."},
	{"guard in a long hang", script{1, guardOption, ms, ms, "a", singleServer, []fault{{3 * sec, pause, own, 600 * sec}}},
		"lost a1, revived."},
	{"whole cluster hangs", script{1, proxy, ms, ms, "a", twoServers, []fault{{3 * sec, pause, own, 60 * sec}, {3 * sec, pause, spare, 70 * sec}}},
		"lost a1, revived"},
	{"short PINGs end a hang", script{1, guardOption, ms, ms, "a", singleServer | shortPings, []fault{{3 * sec, pause, own, 60 * sec}}},
		"lost a1, resumed at a1 with a window."},
	{"long outage", script{1, guardOption, ms, ms, "a", singleServer, []fault{{3 * sec, cut, own, 60 * sec}}},
		"lost a1, revived."},
	{"hung server is killed", script{1, proxy, ms, ms, "a", singleServer, []fault{{3 * sec, pause, own, 60 * sec}, {62 * sec, kill, own, 5 * sec}}},
		"lost a1, resumed at a2 with a window."},
	{"forgotten in an outage", script{1, subscriber, ms, ms, "a", singleServer, []fault{{3 * sec, cut, own, 60 * sec}, {30 * sec, forget, own, 0}}},
		"lost a1, resumed at a1 with a window."},
	{"forgotten in a hang", script{1, guardOption, ms, ms, "a", singleServer, []fault{{3 * sec, pause, own, 600 * sec}, {300 * sec, forget, own, 0}}},
		"lost a1, resumed at a1 with a window."},

	{"backlog before a move", script{29, redundant, ms, ms, "abc", twoServers,
		[]fault{{3 * sec, isolate, own, 4373 * ms}, {8626 * ms, lameDuck, own, 6 * sec}}}, ""},
	{"backlog before the first copy", script{121, subscriber, ms, ms, "b", twoServers,
		[]fault{{3 * sec, isolate, own, 3381 * ms}, {7262 * ms, lameDuck, own, 3 * sec}}}, ""},
	{"backlog without a later copy", script{17690, redundant, ms, 50 * ms, "b", quietSub | twoServers,
		[]fault{{3639 * ms, stallRoute, own, 11212 * ms}, {15100 * ms, pauseEndsRoutes, own, 3026 * ms}}}, ""},
	{"backlog before the guard dials again", script{419, guardSubscribe, ms, 10 * ms, "ac", twoServers,
		[]fault{{3 * sec, isolate, spare, 3388 * ms}, {6404 * ms, lameDuck, own, 3 * sec}}}, ""},
	{"move avoids a silent server", script{1, redundant, ms, ms, "a", 0,
		[]fault{{3 * sec, isolate, own, 3 * sec}, {12 * sec, stallRoute, spare, 1200 * ms}, {12600 * ms, lameDuck, own, 9 * sec}}},
		"protected by b1, lost a1, unprotected, resumed at b1, protected by c1, second behind, protected by c1, lost b1, unprotected, resumed at c1,"},
	{"move to a silent second server", script{1, redundant, ms, ms, "a", twoServers,
		[]fault{{3 * sec, cut, spare, 5 * sec}, {12 * sec, lameDuck, own, 9 * sec}}},
		"protected by b1, unprotected, protected by b1, lost a1, unprotected, resumed at b1 with a window,"},
	{"move long after a silence", script{1, redundant, ms, ms, "a", twoServers,
		[]fault{{3 * sec, cut, spare, 5 * sec}, {30 * sec, lameDuck, own, 9 * sec}}},
		"protected by b1, unprotected, protected by b1, lost a1, unprotected, resumed at b1,"},

	{"rest after the lines have differed", script{776, redundant, ms, 10 * ms, "abc", idleEnd, []fault{{9233 * ms, dropRoute, own, 95 * ms}}}, ""},
	{"late copy after a handover", script{12228, guardSubscribe, ms, 50 * ms, "a", fastFlow, []fault{{6977 * ms, isolate, own, 2992 * ms}}}, ""},
	{"subscription ends with held messages", script{13891, redundant, ms, ms, "abc", shortSubs | plainSub | queueGroup,
		[]fault{{1812 * ms, refuseLogins, own, 13982 * ms}, {19794 * ms, dropRoute, own, 511 * ms}}}, ""},
}

func TestScripts(t *testing.T) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			w := run(c.script)
			t.Log(w.transcript())
			if got := strings.Join(w.story, ", ") + "."; w.broken != "" {
				t.Errorf("the script breaks the rule %q", w.broken)
			} else if !strings.HasPrefix(got, c.want) {
				t.Errorf("the events are\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}
