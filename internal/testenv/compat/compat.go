// Package compat detects changes that would break programs and scripts of users. It has lists of the
// interfaces that these may rely on. If an interface of a list does not exist any more, a test fails. So the
// lists only grow.
//
//	vigil.txt        commands, flags and exit statuses of cmd/vigil
//	vigil-lab.txt    commands, flags and exit statuses of cmd/vigil-lab
//	json.txt         JSON keys that the programs read and write, by command or HTTP route
//	environment.txt  the environment variables that the programs read
//
// To record new entries, run
//
//	go generate ./internal/testenv/compat
//
// The lists have only names and types. The tests of the packages check the behaviour, such as the order of
// events, and tools/apicheck checks the exported Go API. The tests of this package also contain two programs
// that were written for earlier commits. They must still compile and work.
package compat

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

//go:generate go test -tags slow -count=1 -run ^TestBaseline . ../../../cmd/vigil ../../../cmd/vigil-lab -update

var update = flag.Bool("update", false, "add new entries to the lists")

// Check compares a list with the present interfaces. file is the list, and present has the lines that it
// should have. Check fails the test if a line of the list is missing in present: the interface was removed.
// It also fails the test if present has new lines. With the flag -update, it adds these to the list.
func Check(t testing.TB, file string, present []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	if removed := missing(recorded, present); len(removed) > 0 {
		t.Errorf("%s: removed, but programs rely on it:\n%s", file, strings.Join(removed, "\n"))
		return // do not record new lines yet: they may be new names of the removed ones
	}
	if grown := record(t, file, recorded, present); grown != nil {
		write(t, file, strings.Join(grown, "\n")+"\n")
	}
}

// record returns the lines to write to file: the recorded ones and the new ones. It returns nil if there are
// no new lines. If there are new lines but -update is not set, it fails the test and returns nil.
func record(t testing.TB, file string, recorded, present []string) []string {
	t.Helper()
	added := missing(present, recorded)
	if len(added) == 0 {
		return nil
	}
	if !*update {
		t.Errorf("%s: new lines are not recorded; run go generate ./internal/testenv/compat:\n%s", file, strings.Join(added, "\n"))
		return nil
	}
	return merge(recorded, present)
}

func write(t testing.TB, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// missing returns those elements of lines that are not in others.
func missing(lines, others []string) []string {
	known := make(map[string]bool, len(others))
	for _, line := range others {
		known[line] = true
	}
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return known[line] })
}

// merge returns all recorded lines and the new ones of present. It inserts each new line after the same line
// as in present.
func merge(recorded, present []string) []string {
	merged := slices.Clone(recorded)
	next := 0 // where to insert the next new line
	for _, line := range present {
		if i := slices.Index(merged, line); i >= 0 {
			next = max(next, i+1)
			continue
		}
		merged = slices.Insert(merged, next, line)
		next++
	}
	return merged
}
