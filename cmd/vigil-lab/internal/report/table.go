// Package report writes the results of the lab's tools: as tables and text for a terminal, as lines
// of JSON, and as drawings.
package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// NewTable returns a table that its Render method writes to w. If w is nil, Render only returns the text.
func NewTable(w io.Writer, header ...any) table.Writer {
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.Style().Format.Header = text.FormatDefault
	t.AppendHeader(header)
	return t
}

// NewNumberTable returns a table of numbers, without a frame. The third column and all later ones are aligned at the
// right. Write the table with [WriteNumberTable].
func NewNumberTable(header ...any) table.Writer {
	t := NewTable(nil, header...)
	t.Style().Options.DrawBorder = false
	var columns []table.ColumnConfig
	for number := 3; number <= len(header); number++ {
		columns = append(columns, table.ColumnConfig{Number: number, Align: text.AlignRight, AlignHeader: text.AlignRight})
	}
	t.SetColumnConfigs(columns)
	return t
}

// WriteNumberTable writes a table that [NewNumberTable] has returned.
func WriteNumberTable(w io.Writer, t table.Writer) { writeTrimmed(w, t.Render(), "") }

// MaxWidth is the longest comfortable line of text, in characters.
const MaxWidth = 110

// WriteText writes a paragraph in lines of up to width characters. Each line starts with indent.
func WriteText(w io.Writer, paragraph string, width int, indent string) {
	writeTrimmed(w, text.WrapSoft(paragraph, width-len(indent)), indent)
}

// writeTrimmed writes lines without trailing spaces.
func writeTrimmed(w io.Writer, lines, indent string) {
	for line := range strings.Lines(lines) {
		fmt.Fprintln(w, indent+strings.TrimRight(line, " \n"))
	}
}
