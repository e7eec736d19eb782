//go:build slow

package matrix

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/internal/lab"
)

// someFindings returns the findings for three clients with two faults, each tried twice.
func someFindings() Findings {
	text.DisableColors()
	noticed := func(fault, contender string, run int, ms int64, missed int) Cell {
		return Cell{
			Broker: lab.NATSServer, Fault: fault, Contender: contender, DetectedMS: &ms, Cause: "stale: <host> gone", Resumed: true,
			DeafMS: new(ms + 100), DeafFrom: -50 * time.Millisecond, DeafTo: time.Duration(ms)*time.Millisecond + 50*time.Millisecond, Missed: missed,
			Activity: Receiving, Run: run, Dead: true, FaultMS: 5000, CauseRight: new(true),
		}
	}
	deaf := func(run int) Cell {
		return Cell{
			Broker: lab.NATSServer, Fault: "power-off", Contender: "nats.go", Missed: 80, ComputedMS: new(int64(360_000)), ComputedText: "6m0s",
			DeafMS: new(int64(9000)), DeafFrom: -50 * time.Millisecond,
			Activity: Receiving, Run: run, Dead: true, FaultMS: 5000,
		}
	}
	quiet := func(contender string, run, alarms int) Cell {
		return Cell{
			Broker: lab.NATSServer, Fault: "congested", Contender: contender, Resumed: true, DeafMS: new(int64(0)),
			Activity: Receiving, Run: run, FaultMS: 5000, FalseAlarms: alarms,
		}
	}
	return Findings{
		Cells: []Cell{
			noticed("power-off", "vigil", 1, 1790, 3), deaf(1), noticed("power-off", "nats.go-1s", 1, 2900, 9),
			quiet("vigil", 1, 0), quiet("nats.go", 1, 0), quiet("nats.go-1s", 1, 2),
			noticed("power-off", "vigil", 2, 1830, 3), deaf(2), noticed("power-off", "nats.go-1s", 2, 2700, 9),
			quiet("vigil", 2, 0), quiet("nats.go", 2, 0), quiet("nats.go-1s", 2, 1),
		},
		Skipped: []string{"starved on vigil, receiving: no control groups"},
	}
}

func TestWriteFindings(t *testing.T) {
	var out strings.Builder
	WriteTables(&out, someFindings(), 100)
	for _, want := range []string{
		"nats-server, receiving",
		"│ power-off │ 1.8 s │ (360 s) │ 2.7 s      │",
		"│ congested │ quiet │ quiet   │ 3 false    │",
		"│ nats-server │ receiving │ power-off │ vigil      │ 2/2 │ 1.79 s │ 1.79 s │ 1.83 s │ 1.83 s │",
		"Skipped: starved on vigil, receiving: no control groups",
		"  nats.go-1s: nats.go with a PING every second, stale when 2 are unanswered; computed detection\n  time: 2–3 s\n",
		"  power-off: the host loses power, and is back at the end\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
}

// A client of a cluster is in time if it is connected to another server within its bound and 250 ms. A client that did
// not reconnect is not in time. Clients without a bound are left out.
func TestWriteFailovers(t *testing.T) {
	text.DisableColors()
	cell := func(broker, contender string, run int, detected, connected int64) Cell {
		c := Cell{Broker: broker, Fault: "power-off", Contender: contender, DetectedMS: &detected, Activity: Receiving, Run: run, Dead: true}
		if connected > 0 {
			c.ReconnectedMS = &connected
		}
		return c
	}
	var out strings.Builder
	WriteTables(&out, Findings{Cells: []Cell{
		cell(lab.NATSCluster, "vigil-1s", 1, 900, 1200), cell(lab.NATSCluster, "vigil-1s", 2, 900, 1250), cell(lab.NATSCluster, "vigil-1s", 3, 900, 1251),
		cell(lab.NATSCluster, "nats.go-1s", 1, 2900, 0), cell(lab.NATSCluster, "nats.go-1s", 2, 2900, 2950), cell(lab.NATSCluster, "nats.go-1s", 3, 2900, 3400),
		cell(lab.NATSCluster, "program", 1, 2000, 2001), cell(lab.NATSCluster, "program", 2, 2000, 2001),
		cell(lab.NATSCluster, "vigil", 1, 1800, 1810), // once is no repeat
		cell(lab.NATSServer, "vigil-1s", 1, 900, 1200), cell(lab.NATSServer, "vigil-1s", 2, 900, 1200),
	}}, 100)
	_, got, _ := strings.Cut(out.String(), "connected to another server after")
	for _, want := range []string{
		"│ power-off │ vigil-1s   │ 3/3 │ 1.20 s │ 1.25 s │ 1.25 s │ 1.25 s │ 2/3     │",
		"│ power-off │ nats.go-1s │ 2/3 │ 2.95 s │ 2.95 s │ 3.40 s │ 3.40 s │ 1/3     │",
		"│ power-off │ program    │ 2/2 │ 2.00 s │ 2.00 s │ 2.00 s │ 2.00 s │         │",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	if n := strings.Count(got, "│ power-off │"); n != 3 {
		t.Errorf("%d rows, want 3:\n%s", n, got)
	}
}

// The columns of the CSV file are exactly the keys of the JSON.
func TestCellsCSV(t *testing.T) {
	cells := someFindings().Cells
	object, err := json.Marshal(cells[0])
	if err != nil {
		t.Fatal(err)
	}
	var keys map[string]any
	if err := json.Unmarshal(object, &keys); err != nil {
		t.Fatal(err)
	}
	if got, want := slices.Sorted(slices.Values(csvColumns)), slices.Sorted(maps.Keys(keys)); !slices.Equal(got, want) {
		t.Errorf("columns %v, want %v", got, want)
	}
	var out bytes.Buffer
	if err := WriteCSV(&out, cells); err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(&out).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) != 1+len(cells) {
		t.Fatalf("%d rows, want %d", len(rows), 1+len(cells))
	}
	row := make(map[string]string)
	for k, column := range rows[0] {
		row[column] = rows[1][k]
	}
	if row["detected_ms"] != "1790" || row["cause"] != "stale: <host> gone" || row["computed_ms"] != "" || row["dead"] != "true" {
		t.Errorf("first row %v", row)
	}
}

func TestHeadline(t *testing.T) {
	all := someFindings().Cells
	without := func(name string) []Cell {
		return slices.DeleteFunc(slices.Clone(all), func(c Cell) bool { return c.Contender == name })
	}
	mine := slices.Clone(all)
	for k := range mine {
		if mine[k].Contender == "nats.go-1s" {
			mine[k].Contender = lab.NATSName(time.Second, 2)
		}
	}
	tests := []struct {
		name  string
		cells []Cell
		want  string
	}{
		{"nats.go as it comes", all, "nats.go would miss messages for up to 360\u00a0s, computed from its settings, when its broker's host loses power and stays off. Vigil detected it after 1.8\u00a0s."},
		{"the reader's settings", mine, "nats.go:1sx2 would miss messages for 2.9\u00a0s when its broker's host loses power and stays off. Vigil detected it after 1.8\u00a0s."},
		{"who took part", without("nats.go"), "vigil would miss messages for 1.8\u00a0s when its broker's host loses power and stays off. "},
		{"nothing", nil, "No broker was dead in this run. "},
	}
	for _, tt := range tests {
		if h := headlineOf(tt.cells); h.Sentence+" "+h.VigilSentence != tt.want {
			t.Errorf("%s: %q %q, want %q", tt.name, h.Sentence, h.VigilSentence, tt.want)
		}
	}
}

// The page has no external resources. It has all numbers, and the cells as JSON.
func TestWriteHTML(t *testing.T) {
	found := someFindings()
	var out strings.Builder
	if err := WriteHTML(&out, found, time.Unix(0, 0)); err != nil {
		t.Fatal(err)
	}
	page := out.String()
	if link := regexp.MustCompile(`(src|href|url)\s*[=(]\s*["']?(https?:)?//`).FindString(page); link != "" {
		t.Errorf("the page needs something else: %s", link)
	}
	for _, want := range []string{
		"<h1>nats.go would miss messages for up to 360\u00a0s, computed from its settings, when", "Vigil detected it after 1.8\u00a0s",
		`<td class="good" title="vigil; cause: stale: &lt;host&gt; gone;`, `">1.8 s</td>`, `">(360 s)</td>`, `<td class="false"`, "3 false</td>",
		"apply to 4 of them. Vigil kept every promise.", "<dt>quiet</dt>", "<title>no messages from -0.05 s to 1.84 s</title>", "missed 80", "Skipped: starved",
		"<dt>nats.go-1s</dt><dd>nats.go with a PING every second", "<th>power-off<small>the host loses power, and is back at the end</small></th>",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	for _, part := range regexp.MustCompile(`(?s)<svg.*?</svg>`).FindAllString(page, -1) {
		wellFormed(t, part)
	}
	_, data, _ := strings.Cut(page, `id="cells">`)
	data, _, _ = strings.Cut(data, "</script>")
	var cells []Cell
	if err := json.Unmarshal([]byte(data), &cells); err != nil {
		t.Fatal(err)
	}
	if len(cells) != len(found.Cells) || *cells[0].DetectedMS != 1790 || cells[0].Cause != found.Cells[0].Cause {
		t.Errorf("%d cells in the page, the first %+v", len(cells), cells[0])
	}
}

// The reports have the missed messages of a cluster, what was left out, and the false alarms that break no promise.
func TestReportOfACluster(t *testing.T) {
	text.DisableColors()
	found := Findings{
		Cells: []Cell{{
			Broker: lab.NATSCluster, Fault: "pause-8s", Contender: "vigil", Resumed: true, Missed: 7,
			FalseAlarms: 1, Activity: Receiving, Run: 1, FaultMS: 8000,
		}},
		LeftOut: []string{"cut on nats-cluster"},
	}
	var out strings.Builder
	WriteTables(&out, found, 100)
	if err := errors.Join(WriteHTML(&out, found, time.Unix(0, 0)), WriteMarkdown(&out, found, time.Unix(0, 0))); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"│ missed 7 │", "1 false<small>missed 7</small>", "| 1 false, missed 7 |", "Vigil raised 1 of these"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the reports lack %q", want)
		}
	}
	if n := strings.Count(out.String(), "Left out: cut on nats-cluster"); n != 3 {
		t.Errorf("%d of 3 reports name what was left out", n)
	}
}

func TestReportOfAnInterruptedRun(t *testing.T) {
	found := someFindings()
	found.Trials, found.Unfinished = 9, 5
	var tables, page, review strings.Builder
	WriteTables(&tables, found, 100)
	if err := errors.Join(WriteHTML(&page, found, time.Unix(0, 0)), WriteMarkdown(&review, found, time.Unix(0, 0))); err != nil {
		t.Fatal(err)
	}
	pageTop, _, _ := strings.Cut(page.String(), "<h1>")
	reviewTop, _, _ := strings.Cut(review.String(), "###")
	for name, text := range map[string]string{"tables": tables.String(), "top of the page": pageTop, "top of the review": reviewTop} {
		if !strings.Contains(text, "interrupted: 5 of 9 trials did not finish") {
			t.Errorf("%s: no warning in\n%s", name, text)
		}
	}
}

func TestIncompleteRunDoesNotClaimEveryPromise(t *testing.T) {
	cells := someFindings().Cells
	for name, found := range map[string]Findings{
		"interrupted": {Cells: cells, Trials: 9, Unfinished: 5},
		"failed":      {Cells: cells, Failed: []string{"kill: no broker"}},
	} {
		var page strings.Builder
		if err := WriteHTML(&page, found, time.Unix(0, 0)); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(page.String(), "kept every promise") {
			t.Errorf("%s: the page claims that Vigil kept every promise", name)
		}
	}
}

// The lines end with the run, which here takes 5 s.
func TestDistributionEndsWithTheRun(t *testing.T) {
	picture := ecdfPicture(someFindings().Cells)
	if !strings.Contains(picture, ">5 s</text>") || strings.Contains(picture, ">10 s</text>") {
		t.Errorf("the axis does not end with the run:\n%s", picture)
	}
}

func TestDistributionHasARowForEachClient(t *testing.T) {
	cells := someFindings().Cells
	picture := ecdfPicture(cells)
	for part, want := range map[string]int{`class="share"`: 3, "detected 2 of 2": 2, "detected 0 of 2": 1} {
		if got := strings.Count(picture, part); got != want {
			t.Errorf("%s is in the picture %d times, want %d", part, got, want)
		}
	}
	alive := slices.DeleteFunc(cells, func(c Cell) bool { return c.Dead })
	if picture := ecdfPicture(alive); picture != "" {
		t.Errorf("a picture without silent faults:\n%s", picture)
	}
}

func TestWriteSVG(t *testing.T) {
	var out strings.Builder
	if err := WriteSVG(&out, someFindings()); err != nil {
		t.Fatal(err)
	}
	wellFormed(t, out.String())
	if got := strings.Count(out.String(), `class="track"`); got != 3 {
		t.Errorf("%d rows, want 3", got)
	}
	if err := WriteSVG(&out, Findings{}); err == nil {
		t.Error("a picture of nothing")
	}
}

func wellFormed(t *testing.T, picture string) {
	t.Helper()
	for d := xml.NewDecoder(strings.NewReader(picture)); ; {
		switch _, err := d.Token(); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			t.Fatalf("%v in %s", err, picture)
		}
	}
}

func TestWriteMarkdown(t *testing.T) {
	var out strings.Builder
	if err := WriteMarkdown(&out, someFindings(), time.Unix(0, 0)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"**nats.go would miss messages for up to 360\u00a0s, computed from its settings, when", "| fault | vigil | nats.go | nats.go-1s |\n|---|---|---|---|\n",
		"| power-off: the host loses power, and is back at the end | 1.8 s | (360 s) | 2.7 s |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the review lacks %q:\n%s", want, &out)
		}
	}
}

func TestVerdictOfFindings(t *testing.T) {
	found := someFindings()
	if err := found.Verdict(); err != nil {
		t.Error(err)
	}
	found.Failed = []string{"kill on vigil, idle: no broker"}
	if err := found.Verdict(); err == nil || !strings.Contains(err.Error(), "no broker") {
		t.Errorf("a trial went wrong: %v", err)
	}
	found.Cells[0].Broken = "did not detect the fault"
	if err := found.Verdict(); err == nil || !strings.Contains(err.Error(), "power-off on nats-server, receiving: did not detect the fault") {
		t.Errorf("a promise was broken: %v", err)
	}
}

// A reset after the repair is no detection, but every report shows that the client has recovered.
func TestRecoveryWithoutDetection(t *testing.T) {
	cells := someFindings().Cells
	back, deaf := cells[1], cells[7]
	back.Fault, deaf.Fault = "crash-fin-lost", "crash-fin-lost"
	back.DetectedMS, back.Resumed, back.ResumedMS = new(int64(15_000)), true, new(int64(17_000))
	found := Findings{Cells: []Cell{back, deaf}}
	var tables, page, review strings.Builder
	WriteTables(&tables, found, 100)
	err := errors.Join(WriteHTML(&page, found, time.Time{}), WriteMarkdown(&review, found, time.Time{}))
	if err != nil {
		t.Fatal(err)
	}
	for want, got := range map[string]string{
		"│ back at 17 s 1/2 │":                   tables.String(),
		"(360 s)<small>back at 17 s 1/2</small>": page.String(),
		"the FIN and all resets are lost.</h1>":  page.String(),
		"| (360 s), back at 17 s 1/2 |":          review.String(),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	}
}
