package lines_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// mistakes are replacements in the files below internal/client. The named script or test must find
// each one, or else the default number of random schedules.
var mistakes = []struct{ name, script, file, right, wrong string }{
	{"a revived line proves that nothing was missed", "", "liveness/outage.go",
		"o.IsRevived && !dependsOnRoutes:", "o.IsRevived:"},
	{"the window ends with the PONG", "", "liveness/outage.go",
		"o.To.Add(SubscriptionSpread)", "o.To"},
	{"a restarted server has its routes at once", "", "liveness/outage.go",
		"dependsOnRoutes && o.IsSameAddress &&", "false &&"},
	{"no warning of publishers that stay behind", "", "liveness/outage.go",
		"= !isProved", "= !isProved && false"},
	{"no warning for queue groups", "", "liveness/outage.go", "= o.InGroups &&", "= false &&"},
	{"a line that works again is closed", "", "lines/stale.go", "if isRecovering || ", "if isRecovering && false || "},
	{"the window omits the time of a lost route", "", "lines/own.go",
		"widen(e.DeafFrom, m.merges.summary.BehindSince)", "e.DeafFrom, 0"},
	{"the window begins with the loss", "", "lines/own.go", "from: e.DeafFrom}", "from: m.now}"},
	{"a second line outlives its login", "", "lines/own.go",
		"m.spare.isOpen() && !m.cfg.Adopts", "false"},
	{"a server is left without proof", "", "lines/move.go",
		"!sum.MayLeave || sum.MustStay:",
		"sum.BehindSince.IsZero() || m.now.Sub(sum.BehindSince) < merge.MaxBehind:"},
	{"a limit of memory closes the own line", "", "lines/move.go",
		"m.isStale() || m.mustMove()", "true"},
	{"late copies of the main line are forgotten", "", "merge/compare.go",
		"*m.main.overdue.add(owed.key, 0, owed.at) = owed.value", "_ = owed"},
	{"a silent second line is in step", "", "merge/compare.go",
		"if mayLack || hasBroughtNothing {", "if false && (mayLack || hasBroughtNothing) {"},
	{"a failover delivers messages that were passed over", "", "merge/merge.go",
		"m.discardPassed()", ""},
	{"the second line stays open after a pause", "", "merge/merge.go",
		"min(m.phase, inStep), now", "m.phase, now"},
	{"a count of equal messages is certain", "", "merge/merge.go",
		"m.gap.Add(Gap{From: m.deliveredAt.Add(-Overlap), To: now})", ""},

	{"the line of a doubt stays", "false doubt", "lines/spare.go",
		"&& !m.lingersOrWake(n.doubtedAt)", "&& false"},
	{"a doubt opens no line", "power loss", "lines/spare.go", "doubt.WasFlowing() &&", "false &&"},
	{"a server that lacks messages is kept", "stalled route", "lines/move.go",
		"m.spare.move.behindSince = sum.BehindSince", ""},
	{"a move drops the held messages", "stalled route", "merge/set.go",
		"Promote(s.deliverHeld,", "Promote(func(*M) {},"},
	{"the spare line ends with the own one", "kill", "lines/spare.go",
		"!hasLatestMessages && isUseless", "(hasLatestMessages || isUseless)"},
	{"a failed spare line is kept", "second server fails first", "lines/spare.go",
		"hasFailed || ", "hasFailed && false || "},
	{"the guard leaves a paused server", "guard waits for a paused server", "lines/stale.go",
		"PausedWait:  m.facts.PausedWait,", ""},
	{"both lines stay at one server", "guard moves to the second server", "lines/move.go",
		"\t\tm.handOver()", ""},
	{"the old server is not tried again", "short cut of the guard", "lines/stale.go",
		"m.own.recheck.backAt = m.now", ""},
	{"a cut begins at the last PONG", "short cut just before a PING", "lines/stale.go",
		"-loss.TCP.SinceAck", "-loss.Evidence.Silence"},
	{"a pause does not count as silence", "power loss in a pause", "lines/stale.go",
		"moment.First(lastAck, loss.Evidence.FirstProbe)", "moment.First(lastAck, lastAck)"},
	{"a promotion forgets the start", "kill while the second line begins", "merge/merge.go",
		"m.promotion.inFlight = m.unconfirmedStart(now)", ""},
	{"a cut never looks like a pause", "short cut looks like a pause", "lines/stale.go",
		" || m.spareHasAll()", ""},
	{"only a spare line ends the wait", "short cut without PausedWait", "lines/stale.go",
		"m.facts.PausedWait.Length == 0 || ", ""},
	{"an upload is no sign of life", "short cut during an upload", "liveness/recovery.go",
		"&& !isSteadyFlow", "&& !isSteadyFlow && false"},
	{"a paused server is left for a silent one", "both servers fail", "lines/stale.go",
		" && m.doesSpareAnswer()", ""},
	{"a server that is cut off gets a half-close", "power loss", "liveness/replacement.go",
		" && !MayBePaused(loss, tcp, dial)", " && false"},
	{"a paused server gets a reset", "long pause", "liveness/replacement.go",
		" && !MayBePaused(loss, tcp, dial)", ""},
	{"no wait for the same server", "cut heals", "replacement.go",
		"r.Answered.Add(wait)", "r.Answered.Add(wait * 0)"},
	{"the proxy leaves a paused server", "proxy waits for a paused server", "lines/stale.go",
		"PausedWait:  m.facts.PausedWait,", ""},
	{"a timer ends a stale line", "guard in a long hang", "lines/own.go",
		"m.cfg.GiveUpAfter > 0 && m.dueOrWake(m.outage.since.Add(m.cfg.GiveUpAfter))",
		"m.dueOrWake(m.outage.since.Add(max(m.cfg.GiveUpAfter, MaxSearch)))"},
	{"a short PingInterval has no effect", "short PINGs end a hang", "lines/own.go", "m.cfg.GiveUpAfter > 0 &&", "false &&"},
	{"the wait for TCP is short", "long outage", "lines/stale.go", "NeedsQueued: m.facts.NeedsQueued,", ""},
	{"the wait for TCP has no end", "forgotten in a hang", "replacement.go",
		"min(silence, maxResendGap)", "silence"},
	{"a late copy shows no backlog", "backlog before a move", "merge/merge.go",
		" || lag > Overlap/2", ""},
	{"the first copy shows no backlog", "backlog before the first copy", "merge/merge.go",
		"m.matchedAt.IsZero() || lag", "lag"},
	{"the guard delivers a backlog", "backlog before the guard dials again", "merge/merge.go",
		"if holdsBacklog ||", "if false && holdsBacklog ||"},
	{"a move tries a silent server", "move avoids a silent server", "lines/move.go",
		"m.awaitsRoutes()", "false"},
	{"a silent server has its routes at once", "move to a silent second server", "liveness/outage.go",
		"o.RoutesBackAt.After(o.From)", "false"},
	{"a silent server never has its routes", "move long after a silence", "lines/own.go",
		"m.outage.spareSince = m.spare.since", ""},
	{"lines that have differed never rest", "rest after the lines have differed", "merge/merge.go",
		"s.MainBehind || s.SecondLacks", "s.MainBehind || s.MustStay"},
	{"a handover forgets late copies", "late copy after a handover", "merge/merge.go",
		"m.overdueAfterPromotion()", "m.second.overdue"},
	{"the last gap of a subscription is lost", "subscription ends with held messages", "merge/set.go",
		"if !s.isDraining {", "if false {"},
	{"routes catch up at once", "TestWindowBeginsBeforeARecentSilence", "liveness/outage.go",
		"o.RoutesLagSince.IsZero() ||", "true ||"},
	{"protection has no warning", "TestProtectionWarnsOfASilentServer", "merge/protection.go",
		"= len(f.SilentServers) > 0,", "= false,"},
}

func TestMistakesQuoteTheCode(t *testing.T) {
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) { wrongCode(t, m.file, m.right, m.wrong) })
	}
}

func TestMistakesAreFound(t *testing.T) {
	testenv.NeedLong(t)
	finding := regexp.MustCompile(`(seed \d+ )?(breaks the rule|the events are\n|sim_reports_test\.go:\d+: ).*`)
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			tests := "TestSimulation"
			if strings.HasPrefix(m.script, "Test") {
				tests = m.script
			} else if m.script != "" {
				tests = "TestScripts/^" + m.script + "$"
			}
			cmd := exec.Command("go", "test", "-tags=slow", "-vet=off", "-overlay", overlay(t, m.file, m.right, m.wrong), "-run", tests, "-schedules=1000")
			cmd.Env = append(os.Environ(), testenv.Env+"=")
			out, err := cmd.CombinedOutput()
			if err == nil || !finding.Match(out) {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("%s", finding.Find(out))
		})
	}
}

// wrongCode returns the content of a file after one replacement.
func wrongCode(t *testing.T, file, right, wrong string) []byte {
	code := string(testenv.MustGet[[]byte](t)(os.ReadFile(filepath.Join("..", file))))
	if n := strings.Count(code, right); n != 1 {
		t.Fatalf("%s has %q %d times, want once", file, right, n)
	}
	return []byte(strings.Replace(code, right, wrong, 1))
}

// overlay returns the argument for go test -overlay that makes one replacement.
func overlay(t *testing.T, file, right, wrong string) string {
	original := filepath.Join("..", file)
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replace := map[string]string{original: write("wrong.go", wrongCode(t, file, right, wrong))}
	return write("overlay.json", testenv.MustGet[[]byte](t)(json.Marshal(map[string]any{"Replace": replace})))
}
