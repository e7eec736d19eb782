package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const tableHead = `# The largest cycle of files and the largest struct of each large package. See "Layout" in CONTRIBUTING.md.
# To lower numbers: go run -C tools ./layout -update
#
# package                                cycle  fields  reason for the last rise
`

// table has the rows by the directories of their packages.
type table map[string]row

type row struct {
	dir           string
	cycle, fields int
	reason        string
}

func parseRow(line string) (r row, ok bool) {
	words := strings.Fields(line)
	if len(words) < 3 {
		return row{}, false
	}
	cycle, cycleErr := strconv.Atoi(words[1])
	fields, fieldsErr := strconv.Atoi(words[2])
	return row{words[0], cycle, fields, strings.Join(words[3:], " ")}, cycleErr == nil && fieldsErr == nil
}

func readTable(file string) (table, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	t := make(table)
	for i, line := range strings.Split(string(text), "\n") {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		r, ok := parseRow(line)
		if !ok {
			return nil, fmt.Errorf("%s:%d: want PACKAGE CYCLE FIELDS [REASON]", file, i+1)
		}
		if _, exists := t[r.dir]; exists {
			return nil, fmt.Errorf("%s:%d: second row for %s", file, i+1, r.dir)
		}
		t[r.dir] = r
	}
	return t, nil
}

// format returns the text of the file. The columns have fixed widths, so that a new row changes no other line.
func (t table) format() []byte {
	text := []byte(tableHead)
	for _, dir := range slices.Sorted(maps.Keys(t)) {
		r := t[dir]
		line := fmt.Sprintf("%-40s %5d  %6d  %s", dir, r.cycle, r.fields, r.reason)
		text = fmt.Appendln(text, strings.TrimSpace(line))
	}
	return text
}

// committedRows returns every row that the file has had in HEAD and the commits before it.
func committedRows(file string) ([]row, error) {
	git := exec.Command("git", "log", "--patch", "--root", "-m", "--no-color", "--format=", "--", filepath.Base(file))
	git.Dir, git.Stderr = filepath.Dir(file), os.Stderr
	patches, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("read the history of %s: git log: %w", file, err)
	}
	var rows []row
	for line := range strings.Lines(string(patches)) {
		text, isAdded := strings.CutPrefix(line, "+")
		if r, ok := parseRow(text); ok && isAdded {
			rows = append(rows, r)
		}
	}
	return rows, nil
}
