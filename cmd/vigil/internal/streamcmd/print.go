package streamcmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"vigil/internal/cli"
	"vigil/internal/protocol/jsapi"
)

// printer prints results as text, or as lines of JSON.
type printer struct {
	out    io.Writer
	asJSON bool
}

// stream prints the settings and the state of one stream.
func (p printer) stream(s streamInfo) error {
	if p.asJSON {
		return printJSON(p.out, streamRecordOf(s))
	}
	return p.table(describe(s))
}

func (p printer) streams(streams []streamInfo) error {
	var records []streamRecord
	rows := [][]string{{"STREAM", "MESSAGES", "SIZE", "CONSUMERS", "SUBJECTS"}}
	for _, s := range streams {
		r := streamRecordOf(s)
		records = append(records, r)
		rows = append(rows, []string{r.Name, fmt.Sprint(r.Messages), formatSize(r.Bytes), fmt.Sprint(r.Consumers), strings.Join(r.Subjects, " ")})
	}
	switch {
	case p.asJSON:
		return printJSON(p.out, records...)
	case len(streams) == 0:
		return p.line("There are no streams. 'vigil stream add' creates one.")
	}
	return p.table(rows)
}

// consumers prints the consumers below their stream.
func (p printer) consumers(stream streamInfo, consumers []jsapi.Consumer) error {
	if len(consumers) == 0 {
		return nil
	}
	var records []consumerRecord
	rows := [][]string{{}, {"CONSUMER", "BEHIND", "UNREAD", "UNACKED", "SUBJECTS"}}
	for _, c := range consumers {
		r := consumerRecordOf(stream, c)
		records = append(records, r)
		behind := fmt.Sprint(r.Behind)
		switch {
		case r.IsInRestore:
			behind = "in restore"
		case r.Ahead > 0:
			behind = fmt.Sprint("ahead by ", r.Ahead)
		}
		rows = append(rows, []string{r.Name, behind, fmt.Sprint(r.Unread), fmt.Sprint(r.Unacked), strings.Join(r.Subjects, " ")})
	}
	if p.asJSON {
		return printJSON(p.out, records...)
	}
	return p.table(rows)
}

func (p printer) removed(name string) error {
	if p.asJSON {
		return printJSON(p.out, removedRecord{Type: "removed", Name: name})
	}
	return p.line("The stream " + name + " was removed.")
}

// describe returns a stream as rows of a name and a value. Settings that vigil stream add lacks appear only if they are set.
func describe(s streamInfo) (rows [][]string) {
	add := func(name, value string) { rows = append(rows, []string{name, value}) }
	c := s.Config
	add("stream", c.Name)
	add("subjects", strings.Join(c.Subjects, " "))
	add("storage", c.Storage)
	add("replicas", fmt.Sprint(c.Replicas))
	if c.Retention != jsapi.LimitsRetention {
		add("retention", c.Retention+": acked messages are removed")
	}
	add("max-age", limitText(c.MaxAge, formatAge))
	add("max-bytes", limitText(c.MaxBytes, formatSize))
	if c.MaxMessages > 0 {
		add("max-msgs", fmt.Sprint(c.MaxMessages))
	}
	if c.MaxPerSubject > 0 {
		add("max-msgs-per-subject", fmt.Sprint(c.MaxPerSubject))
	}
	if c.MaxMessageSize > 0 {
		add("max-msg-size", formatSize(c.MaxMessageSize))
	}
	switch canFill := c.MaxBytes > 0 || c.MaxMessages > 0; {
	case canFill && c.Discard == jsapi.DiscardOld:
		add("when full", "removes the oldest messages, also unread ones")
	case canFill:
		add("when full", "refuses new messages")
	}
	if c.Retention == jsapi.WorkQueue && c.DiscardsPerSubject() {
		add("full subject", "removes its oldest message, also an unread one")
	}
	add("dupe-window", cmp.Or(formatAge(c.DuplicateWindow), "none"))
	messages := fmt.Sprint(s.State.Messages)
	if s.State.Messages > 0 {
		messages += fmt.Sprintf(" (%s, sequences %d to %d)", formatSize(s.State.Bytes), s.State.FirstSeq, s.State.LastSeq)
	}
	add("messages", messages)
	add("consumers", fmt.Sprint(s.State.Consumers))
	return rows
}

func limitText[T int64 | time.Duration](limit T, format func(T) string) string {
	if limit <= 0 {
		return "unlimited"
	}
	return format(limit)
}

func (p printer) line(text string) error { return p.table([][]string{{text}}) }

// table prints rows in aligned columns.
func (p printer) table(rows [][]string) error {
	var text strings.Builder
	columns := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, value := range row {
			cells[i] = cell(value)
		}
		fmt.Fprintln(columns, strings.Join(cells, "\t"))
	}
	_ = columns.Flush() // a strings.Builder returns no error
	_, err := io.WriteString(p.out, text.String())
	return err
}

var layoutEscapes = strings.NewReplacer("\t", `\t`, "\n", `\n`)

// cell escapes the characters that would control a terminal, or begin a column or a line. Other users choose the names.
func cell(text string) string { return cli.Visible(layoutEscapes.Replace(text)) }

// printJSON prints each record on a line.
func printJSON[R streamRecord | consumerRecord | removedRecord](out io.Writer, records ...R) error {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // keeps the > in subjects readable
	for _, r := range records {
		if err := encoder.Encode(r); err != nil {
			return err
		}
	}
	_, err := io.WriteString(out, cli.Visible(text.String()))
	return err
}
