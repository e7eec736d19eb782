package app

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab/fault"
)

// About describes the run for the user. reason is why packets cannot be dropped here, or nil.
func (t Trial) About(reason error) string {
	t = t.withDefaults()
	event, leader := "Its server's host loses power.", "That server"
	if t.RollingRestart {
		event = "Its server ends in lame duck mode, and starts again."
	}
	if t.LeaderSurvives {
		leader = "Another server"
	}
	about := fmt.Sprintf("An application uses a cluster of three nats-servers. %s %s leads the stream, the bucket and the consumers. "+
		"Each activity has %d messages or calls a second, and a call may take %v.", event, leader, time.Second/t.Interval, t.Deadline)
	if t.TLS {
		about += " The clients use TLS, and log in."
	}
	if t.Mode != fault.Proxied || t.RollingRestart {
		return about
	}
	if reason != nil {
		about += fmt.Sprintf(" Packets cannot be dropped here (%s).", strings.ReplaceAll(reason.Error(), "\n", "; "))
	}
	return about + " A proxy simulates the power loss. So the guard can take nothing back, and the other servers detect the loss at once."
}

// WriteResults writes the results of [Trial.Run] as a table, with one row for each activity.
func WriteResults(w io.Writer, results []Result) {
	header := table.Row{"activity"}
	for _, c := range contenders {
		header = append(header, c.name+"\n"+fmt.Sprintf(cellFormat, "sent", "lost", "twice", "stall"))
	}
	t := report.NewTable(w, header...)
	var guard GuardCounts
	for ofActivity := range slices.Chunk(results, len(contenders)) {
		row := table.Row{ofActivity[0].Activity}
		for _, r := range ofActivity {
			row = append(row, r.cell())
			if r.Guard != nil {
				guard = *r.Guard
			}
		}
		t.AppendRow(row)
	}
	t.Render()
	fmt.Fprint(w, legend)
	fmt.Fprintf(w, "\nThe guard: repeats of calls: %d; messages saved by the second server: %d; messages taken back: %d.\n", guard.Repeats, guard.Saved, guard.TakenBack)
}

const cellFormat = "%4v %4v %5v %7v"

const legend = `lost:  messages that did not arrive, and calls that failed. A watch or a consumer can still catch up.
twice: extra copies of messages, and extra executions of requests.
stall: the longest time without a new message or a successful call. With >, it had not ended.
`

func (c Counts) cell() string {
	stall := fmt.Sprintf("%.1f s", float64(c.StallMS)/1000)
	if c.StillStalled {
		stall = ">" + stall
	}
	return fmt.Sprintf(cellFormat, c.Sent, c.Lost+c.Failed, c.Duplicated, stall)
}

// Verdict returns nil if the guard has kept its promises.
func Verdict(results []Result) error {
	var broken []error
	for _, act := range activities {
		i := slices.IndexFunc(results, func(r Result) bool { return r.Activity == act.name && r.Guard != nil })
		if i < 0 {
			return fmt.Errorf("lab: app: %s: there is no result of the guard", act.name)
		}
		if r := results[i]; act.losesNothing && r.Lost+r.Failed > 0 || act.atMostOnce && r.Duplicated > 0 {
			broken = append(broken, fmt.Errorf("lab: app: %s: %s: %d lost, %d failed, %d duplicated", r.Contender, act.name, r.Lost, r.Failed, r.Duplicated))
		}
	}
	return errors.Join(broken...)
}
