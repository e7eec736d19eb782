package experiments

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// clientNames has the clients' names for the tables.
var clientNames = map[string]string{
	lab.RedundantName:        "Vigil, two servers",
	"vigil":                  "Vigil",
	"vigil-1s":               "Vigil, within 1 s",
	"vigil-10s":              "Vigil, within 10 s",
	"vigil-replay":           "Vigil, reading a stream",
	lab.GuardedRedundantName: "guard.Subscribe",
	"nats.go-guarded":        "nats.go with the guard",
	lab.ProxiedNATSName:      "nats.go behind the proxy",
	"nats.go-1s":             "nats.go, PING 1 s × 2",
	"nats.go":                "nats.go as installed",
}

// About returns a text for the user that describes the run. reason is the error if the lab cannot drop packets on this
// machine, or nil.
func (i Incident) About(reason error) string {
	i = i.withDefaults()
	about := fmt.Sprintf("The host of the subscribers' server loses power for %g s, while %d messages a second are published. nats-server runs as a cluster of three, with the publisher at another server. With Vigil's broker, the publisher continues at once on a second one, whose address the clients know.",
		i.Outage.Seconds(), time.Second/i.Interval)
	if i.TLS {
		about += " The clients use TLS, and log in."
	}
	switch {
	case reason != nil:
		about += fmt.Sprintf(" Packets cannot be dropped here (%s), so a proxy simulates the power loss: %s", strings.ReplaceAll(reason.Error(), "\n", "; "), fault.Proxied.Limits())
	case i.Mode == fault.Proxied:
		about += " A proxy simulates the power loss: " + fault.Proxied.Limits()
	}
	return about
}

// WriteResults writes a table for each broker, and below them sentences that compare Vigil's subscriber with nats.go.
func WriteResults(w io.Writer, results []Result) {
	writeTables(w, []string{"noticed after", "receives again after", "missed"}, results, func(r Result) (string, table.Row) { return r.Broker, r.row() })
	report.WriteText(w, tableNote, 80, "")
	if slices.ContainsFunc(results, func(r Result) bool { return r.isAtOldBroker }) {
		report.WriteText(w, oldBrokerNote, 80, "")
	}
	fmt.Fprintln(w)
	report.WriteText(w, summary(results), 80, "")
	fmt.Fprintln(w)
	report.WriteText(w, windowSummary(results), 80, "")
	if slices.ContainsFunc(results, func(r Result) bool { return r.Mode == fault.Proxied }) {
		fmt.Fprintln(w)
		report.WriteText(w, proxyNote, 80, "")
	}
}

// tableNote explains the last column, and why the two tables differ.
const tableNote = `"Missed" counts only messages that were published while the host was off. "Vigil, two servers" and ` +
	"guard.Subscribe (for nats.go) need a cluster, and Vigil's broker has none. In a cluster, Vigil's subscriber can " +
	"miss fewer messages, because it also subscribes at a second server as soon as a PONG is 0.3 s late."

const oldBrokerNote = `"Back at the old broker": the client reconnected to the restarted broker. It receives nothing there, ` +
	"because the publisher stays at the second broker, and the two are not connected."

// proxyNote follows the results that were measured with the proxy.
const proxyNote = "These results were measured with a proxy. Its kernel acknowledges data for the dead server, so TCP keep-alive " +
	"detects nothing, and the server looks paused. Unlike a restarted host, the proxy does not reset old connections. " +
	"A client that does not detect the proxy waits up to 5 s for a paused server. Config.PausedWait = -1 turns that off."

// writeTables writes a table for each broker. row returns the broker of a result, and its table row.
func writeTables[R any](w io.Writer, columns []string, results []R, row func(R) (broker string, row table.Row)) {
	for _, server := range []struct{ broker, title string }{{lab.NATSServer, lab.NATSServer}, {lab.Vigil, "Vigil's broker"}} {
		header, align := []any{server.title}, []table.ColumnConfig{}
		for k, column := range columns { // column numbers start at 1, and column 1 has the clients
			header = append(header, column)
			align = append(align, table.ColumnConfig{Number: k + 2, Align: text.AlignRight, AlignHeader: text.AlignRight})
		}
		t := report.NewNumberTable(header...)
		t.SetColumnConfigs(align)
		for _, r := range results {
			if broker, cells := row(r); broker == server.broker {
				t.AppendRow(cells)
			}
		}
		report.WriteNumberTable(w, t)
		fmt.Fprintln(w)
	}
}

// row returns the client's row in the table.
func (r Result) row() table.Row {
	detected, resumed := "–", text.FgRed.Sprint("not within the run")
	if r.DetectedMS != nil {
		detected = formatSeconds(*r.DetectedMS)
	}
	switch {
	case r.resumedInOutage():
		resumed = text.FgGreen.Sprint(formatSeconds(*r.ResumedMS))
	case r.ResumedMS != nil:
		resumed = formatSeconds(*r.ResumedMS)
	case r.isAtOldBroker:
		resumed = "back at the old broker"
	}
	return table.Row{clientNames[r.Contender], detected, resumed, r.Missed}
}

// formatSeconds formats a time with one decimal, or with two if it is below a second.
func formatSeconds(ms int64) string {
	if ms < 1000 {
		return fmt.Sprintf("%.2f s", float64(ms)/1000)
	}
	return fmt.Sprintf("%.1f s", float64(ms)/1000)
}

// windowSummary names the clients with Vigil that missed messages outside their deaf windows.
func windowSummary(results []Result) string {
	const intro = "Vigil and the guard report the window in which they may have missed messages. "
	var found []string
	for _, r := range results {
		outside := r.Missed // if the client reported no window
		if r.Uncovered != nil {
			outside = *r.Uncovered
		}
		isPlain := r.Contender == "nats.go" || r.Contender == "nats.go-1s"
		if outside > 0 && !isPlain {
			found = append(found, fmt.Sprintf("%d (%s, on %s)", outside, clientNames[r.Contender], r.Broker))
		}
	}
	if len(found) == 0 {
		return intro + "No missed message was outside a reported window."
	}
	return intro + "Missed outside a reported window: " + strings.Join(found, ", ") + "."
}

// summary compares Vigil's subscribers with nats.go, all as clients of nats-server.
func summary(results []Result) string {
	resultOf := func(client string) Result {
		k := slices.IndexFunc(results, func(r Result) bool { return r.Broker == lab.NATSServer && r.Contender == client })
		return results[k]
	}
	redundant, vigil, natsGo := resultOf(lab.RedundantName), resultOf("vigil"), resultOf("nats.go")
	text := fmt.Sprintf("When the host of a nats-server lost power, Vigil's subscriber missed %d messages if it was subscribed at two servers, and %d with its defaults.", redundant.Missed, vigil.Missed)
	text += fmt.Sprintf(" nats.go as installed missed %d in the %g s until the host was back. ", natsGo.Missed, natsGo.Outage.Round(100*time.Millisecond).Seconds())
	return text + natsGo.recovery()
}

// recovery describes when and why nats.go received again. The lab measures the reset, but not which packet caused it.
func (r Result) recovery() string {
	const keepAlive = " A restarted host answers the client's next packet with a reset, and on an idle connection, Go sends a TCP keep-alive probe every 15 s."
	switch {
	case r.ResumedMS == nil:
		return "The run ended before it received again." + keepAlive
	case strings.Contains(r.Cause, "reset"):
		return fmt.Sprintf("It received again after %s, because its connection was reset.", formatSeconds(*r.ResumedMS)) + keepAlive
	}
	return fmt.Sprintf("It reported %q, and received again after %s.", r.Cause, formatSeconds(*r.ResumedMS))
}
