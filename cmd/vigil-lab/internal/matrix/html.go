package matrix

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/cmd/vigil-lab/internal/report"
)

//go:embed report.html
var reportHTML string

var reportTemplate = template.Must(template.New("report").Parse(reportHTML))

// findingsPage has the data for the template report.html.
type findingsPage struct {
	Headline     headline
	When         string
	Interruption string         // "" if the run was not interrupted
	HasFailed    bool           // a trial has failed, so some promises were not checked
	Machine      []string       // the machine and the versions of the software
	Clients      []explanation  // the clients
	Results      []explanation  // the words in the tables
	Blocks       []reportBlock  // the tables
	MainPicture  *reportPicture // time lines of the most important fault; nil if no broker was dead
	ECDF         template.HTML  // picture with the distribution of the detection times; "" without silent faults
	Notes        []string
	Limits       []string
	Checked      int // number of cells in which Vigil's promises were checked
	Broken       int // number of those in which a promise was broken
	Allowed      int // number of false alarms in those cells that break no promise
	Cells        []Cell
}

// reportBlock is the table for one broker and one activity. It has a row for each fault and a column for each client.
type reportBlock struct {
	Broker     string
	Activity   Activity
	Contenders []string // the columns
	Rows       []reportRow
	Timelines  []reportPicture // one for each fault
}

// reportRow is the row for one fault.
type reportRow struct {
	Fault, About string
	Dead         bool          // the connection was dead, so closing it was right
	Fields       []reportField // one for each of reportBlock.Contenders
}

// reportField is a field of the table: its text, its CSS class, its tooltip, and the lines below the text.
type reportField struct {
	Text, Class, Title string
	Details            []string
	grade              grade
}

// reportPicture has the time lines of all clients for one fault.
type reportPicture struct {
	Fault, About string
	SVG          template.HTML
}

var gradeClasses = map[grade]string{gradeGood: "good", gradeLate: "late", gradeDeaf: "bad", gradeFalse: "false"}

// limits are sentences for readers of the page. They explain what the results do not show.
var limits = []string{
	"All processes run on one machine, in network namespaces whose links have no delay unless a fault adds one.",
	"Each time counts from the beginning of the fault, on the machine's clock, and includes the delays of a busy machine.",
	"A message is missed if the broker took it and the subscribed client had not received it at the end of the run.",
	"Times that are longer than the run are computed from the settings, and marked.",
	"Vigil's detection time counts from the last received byte. A late detection breaks its promise, even if its process got no CPU time.",
	"Vigil publishes on a second connection. While it publishes, the detection time is that of the publisher.",
}

// WriteHTML writes the findings as a page without external resources. The element with the id "cells" contains the
// cells as JSON.
func WriteHTML(w io.Writer, found Findings, now time.Time) error {
	if err := reportTemplate.Execute(w, pageOf(found, now)); err != nil {
		return fmt.Errorf("lab: write the page: %w", err)
	}
	return nil
}

// pageOf returns the data for the page.
func pageOf(found Findings, now time.Time) findingsPage {
	checked, broken := found.promises()
	r := findingsPage{
		Headline: headlineOf(found.Cells), When: now.UTC().Format("2 January 2006, 15:04 UTC"), Machine: machine(),
		ECDF: template.HTML(ecdfPicture(found.Cells)), Clients: contendersExplained(found.Cells), Notes: notes(found), Limits: limits,
		Results: resultsExplained, Checked: checked, Broken: len(broken), Cells: found.Cells,
		Interruption: found.Interruption(), HasFailed: len(found.Failed) > 0,
	}
	for _, c := range found.Cells {
		if isChecked(c.Contender) && c.Broken == "" {
			r.Allowed += c.FalseAlarms
		}
	}
	if cells := mainCells(found.Cells); len(cells) > 0 {
		r.MainPicture = &reportPicture{cells[0].Fault, kindNamed(cells[0].Fault).about + ", at " + cells[0].Broker, template.HTML(timelinePicture(cells, pageWidth, ""))}
	}
	r.Blocks = blocksOf(summarise(found.Cells))
	return r
}

// blocksOf returns a block for each broker and activity.
func blocksOf(all []summary) (blocks []reportBlock) {
	for _, name := range Brokers() {
		for _, a := range Activities() {
			block := slices.DeleteFunc(slices.Clone(all), func(s summary) bool { return s.Broker != name || s.Activity != a })
			if len(block) > 0 {
				blocks = append(blocks, blockOf(block))
			}
		}
	}
	return blocks
}

// blockOf returns the table and the pictures of one broker in one activity.
func blockOf(all []summary) reportBlock {
	b := reportBlock{Broker: all[0].Broker, Activity: all[0].Activity}
	for _, s := range all {
		if !slices.Contains(b.Contenders, s.Contender) {
			b.Contenders = append(b.Contenders, s.Contender)
		}
	}
	for from := 0; from < len(all); { // all[from:to] has the summaries of one fault
		to := from
		for to < len(all) && all[to].Fault == all[from].Fault {
			to++
		}
		k := kindNamed(all[from].Fault)
		row := reportRow{Fault: k.name, About: k.about, Dead: k.dead, Fields: make([]reportField, len(b.Contenders))}
		var cells []Cell
		for _, s := range all[from:to] {
			row.Fields[slices.Index(b.Contenders, s.Contender)] = reportField{s.tableText(), gradeClasses[s.grade()], s.title(), s.details(), s.grade()}
			cells = append(cells, s.Cell)
		}
		b.Rows = append(b.Rows, row)
		if b.Activity != IdleActivity { // idle clients have no time line, because they receive nothing anyway
			b.Timelines = append(b.Timelines, reportPicture{k.name, k.about, template.HTML(timelinePicture(cells, pageWidth, ""))})
		}
		from = to
	}
	return b
}

// title returns the tooltip of a field in the table.
func (s summary) title() string {
	parts := []string{s.Contender}
	if s.Cause != "" {
		parts = append(parts, "cause: "+s.Cause)
	}
	if len(s.detected) > 1 {
		d := s.detected
		parts = append(parts, fmt.Sprintf("n %d of %d, min %s, median %s, p95 %s, max %s", len(d), len(s.cells),
			seconds(d[0]), seconds(report.Quantile(d, 0.5)), seconds(report.Quantile(d, 0.95)), seconds(d[len(d)-1])))
	}
	if s.Missed > 0 {
		parts = append(parts, fmt.Sprintf("missed %d", s.Missed))
	}
	if s.PublishedLost != nil {
		parts = append(parts, fmt.Sprintf("lost %d published", *s.PublishedLost))
	}
	if s.IdleBytesPerS != nil {
		parts = append(parts, fmt.Sprintf("%.0f bytes/s idle", *s.IdleBytesPerS))
	}
	return strings.Join(parts, "; ")
}

// machine describes the machine and the versions.
func machine() []string {
	lines := []string{
		fmt.Sprintf("%d processors, %s/%s, %s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version()),
		"nats-server " + server.VERSION + ", nats.go " + nats.Version + ", Vigil " + vigilVersion(),
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		lines[0] += ", Linux " + strings.TrimSpace(string(release))
	}
	return lines
}

// vigilVersion returns the version of this program. broker.Version is not it: that is the version of nats-server that the
// broker reports in INFO.
func vigilVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

// WriteMarkdown writes the findings as Markdown, for the review of an incident.
func WriteMarkdown(w io.Writer, found Findings, now time.Time) error {
	r := pageOf(found, now)
	var b strings.Builder
	b.WriteString("## How long would we miss messages?\n\n")
	if r.Interruption != "" {
		fmt.Fprintf(&b, "**%s**\n\n", r.Interruption)
	}
	fmt.Fprintf(&b, "**%s** %s\n\n%s. %s.\n", r.Headline.Sentence, r.Headline.VigilSentence, r.When, strings.Join(r.Machine, ". "))
	for _, block := range r.Blocks {
		fmt.Fprintf(&b, "\n### %s, %s\n\n| fault | %s |\n|---|%s\n", block.Broker, block.Activity,
			strings.Join(block.Contenders, " | "), strings.Repeat("---|", len(block.Contenders)))
		for _, row := range block.Rows {
			fmt.Fprintf(&b, "| %s: %s |", row.Fault, row.About)
			for _, f := range row.Fields {
				for _, detail := range f.Details {
					f.Text += ", " + detail
				}
				b.WriteString(" " + f.Text + " |")
			}
			b.WriteString("\n")
		}
	}
	b.WriteString("\n")
	for _, e := range slices.Concat(r.Results, r.Clients) {
		fmt.Fprintf(&b, "- **%s**: %s\n", e.Name, e.About)
	}
	for _, note := range append(r.Notes, r.Limits...) {
		b.WriteString("- " + note + "\n")
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("lab: write the review: %w", err)
	}
	return nil
}
