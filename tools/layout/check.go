package main

import "fmt"

// largeLines is the number of lines from which a package must have a row.
const largeLines = 1500

const runUpdate = "run: go run -C tools ./layout -update"

// checkNumbers returns a message for each difference between the table and the code.
func (t table) checkNumbers(measured map[string]measurement) (problems []string) {
	compare := func(dir, what string, limit, actual int) {
		switch {
		case actual > limit:
			problems = append(problems, fmt.Sprintf("%s: %s rose from %d to %d; change the code, or raise the row with a reason", dir, what, limit, actual))
		case actual < limit:
			problems = append(problems, fmt.Sprintf("%s: %s fell from %d to %d; %s", dir, what, limit, actual, runUpdate))
		}
	}
	for dir, m := range measured {
		if r, hasRow := t[dir]; hasRow {
			compare(dir, "the files in the largest cycle", r.cycle, len(m.cycle))
			compare(dir, "the fields of the largest struct ("+m.structName+")", r.fields, m.fields)
		} else if m.lines >= largeLines {
			problems = append(problems, fmt.Sprintf("%s: the package has %d lines and no row; %s", dir, m.lines, runUpdate))
		}
	}
	for dir := range t {
		if _, exists := measured[dir]; !exists {
			problems = append(problems, dir+": the package does not exist; "+runUpdate)
		}
	}
	return problems
}

// checkReasons returns a message for each earlier row that was raised without a new reason.
func (t table) checkReasons(earlier []row) (problems []string) {
	for _, old := range earlier {
		r, hasRow := t[old.dir]
		isRaised := hasRow && (r.cycle > old.cycle || r.fields > old.fields)
		if isRaised && (r.reason == "" || r.reason == old.reason) {
			problems = append(problems, r.dir+": the row was lower in an earlier commit; write a new reason at its end")
		}
	}
	return problems
}

// updated returns the table with the numbers that have fallen, with new large packages, and without removed packages.
func (t table) updated(measured map[string]measurement) table {
	next := make(table)
	for dir, m := range measured {
		if r, hasRow := t[dir]; hasRow {
			next[dir] = row{dir, min(r.cycle, len(m.cycle)), min(r.fields, m.fields), r.reason}
		} else if m.lines >= largeLines {
			next[dir] = row{dir, len(m.cycle), m.fields, ""}
		}
	}
	return next
}
