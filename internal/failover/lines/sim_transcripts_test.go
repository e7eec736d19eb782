package lines_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/connection"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the transcripts in testdata, and keep their explanations")

// Each file in testdata has an explanation, and then the transcript of its script.
func TestTranscripts(t *testing.T) {
	for name, f := range map[string]fault{
		"power-loss.txt":   {3 * sec, powerLoss, own, 5500 * ms},
		"hang.txt":         {3 * sec, pause, own, 10 * sec},
		"short-outage.txt": {3 * sec, cut, own, 4 * sec},
	} {
		t.Run(name, func(t *testing.T) {
			w := run(script{1, subscriber, ms, 0, "a", singleServer, []fault{f}})
			got := fmt.Sprintf("%s\n\n%s\n", w.transcript(), w.describeMessages())
			if w.broken != "" {
				t.Fatalf("the script breaks the rule %q:\n%s", w.broken, got)
			}
			path := filepath.Join("testdata", name)
			file := string(testenv.MustGet[[]byte](t)(os.ReadFile(path)))
			file = strings.ReplaceAll(file, "\r\n", "\n") // git may convert line ends on Windows
			explanation, _, _ := strings.Cut(file, "script{")
			switch {
			case *update:
				testenv.Must(t, os.WriteFile(path, []byte(explanation+got), 0o644))
			case file != explanation+got:
				t.Errorf("the transcript has changed. If it is right, run with -update, and check the explanation:\n%s", got)
			}
		})
	}
}

func (w *world) describeMessages() string {
	messages, missed := w.subs[0].messages, 0
	for _, m := range messages {
		if m.deliveries == 0 {
			missed++
		}
	}
	return fmt.Sprintf("The server has accepted %d messages, and the subscriber has missed %d.", len(messages), missed)
}

// The log leaves out ticks, comparisons and PINGs.
var (
	eventNames = map[lines.EventKind]string{
		lines.Opened: "Opened", lines.Stale: "Stale", lines.Alive: "Alive", lines.Ended: "Ended", lines.Found: "Found",
		lines.Left: "Left", lines.Rechecked: "Rechecked",
	}
	actionNames = map[lines.ActionKind]string{
		lines.Search: "Search", lines.StopSearch: "StopSearch", lines.Leave: "Leave", lines.Recheck: "Recheck",
		lines.KeepAlive: "KeepAlive", lines.CloseOwn: "CloseOwn", lines.CloseSpare: "CloseSpare", lines.Promote: "Promote",
		lines.ReportLost: "ReportLost", lines.ReportWait: "ReportWait", lines.ReportResumed: "ReportResumed",
	}
)

func (w *world) logEvent(e lines.Event) {
	name, ok := eventNames[e.Kind]
	if !ok {
		return
	}
	if e.Kind == lines.Stale || e.Kind == lines.Ended {
		name += ": " + e.Loss.Cause.String()
	}
	w.logf("  event %s", name)
}

func (w *world) logAction(a lines.Action) {
	if name, ok := actionNames[a.Kind]; ok {
		w.logf("    action %s", name)
	}
}

func (c *conn) logHeartbeat(d liveness.Decision) {
	for _, e := range d.Events {
		if e.Kind == connection.EventSuspect || e.Kind == connection.EventAlive {
			c.logf("%v %s", e.Kind, c.info.ID)
		}
	}
}
