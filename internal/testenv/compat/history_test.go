//go:build slow

package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// No commit removes a line from the lists, not even together with the flag or key.
func TestListsOnlyGrow(t *testing.T) {
	log, err := exec.Command("git", "log", "--patch", "--no-color", "--no-ext-diff", "--format=", "--", "*.txt").Output()
	if err != nil {
		t.Skip("there is no history here: ", err)
	}
	var present []string
	files, err := filepath.Glob("*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no lists (%v)", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		present = append(present, strings.Split(string(text), "\n")...)
	}
	for _, line := range missing(removedLines(string(log)), present) {
		t.Errorf("removed from a list, but programs rely on it: %s", line)
	}
}

// removedLines returns the lines that a patch removes, even if it adds them elsewhere.
func removedLines(patch string) []string {
	var lines []string
	for line := range strings.SplitSeq(patch, "\n") {
		if removed, ok := strings.CutPrefix(line, "-"); ok && !strings.HasPrefix(line, "--- ") {
			lines = append(lines, removed)
		}
	}
	return lines
}

func TestTakenOut(t *testing.T) {
	const patch = `diff --git a/x.txt b/x.txt
--- a/x.txt
+++ b/x.txt
@@ -1,2 +1,2 @@
-x --gone
+x --new
 x
`
	if got := removedLines(patch); !slices.Equal(got, []string{"x --gone"}) {
		t.Errorf("%q", got)
	}
}
