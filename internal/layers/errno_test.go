//go:build slow

package layers

import (
	"go/build"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// errnoComparison finds an error number in errors.Is or another function whose name begins with "is", in a list of
// errors, or after ==, != or case.
var errnoComparison = regexp.MustCompile(`(\b[Ii]s\w*\(.*|\[\](error|syscall\.Errno)\{.*|[=!]= |case )(syscall|unix|windows)\.(WSA)?E[A-Z_]{2,}\b`)

// Such a comparison compiles for Windows, and is never true there.
func TestErrorNumbersAreComparedInOnePlace(t *testing.T) {
	for path := range list(t, "-tags=slow", "./...") {
		if path == "vigil/internal/base/errno" {
			continue
		}
		files, err := filepath.Glob(filepath.Join(root, strings.TrimPrefix(path+"/", "vigil/"), "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if comparison := findComparison(string(source)); comparison != "" && isBuiltOutsideLinux(t, file) {
				t.Errorf("%s has %q: use package internal/base/errno", file, comparison)
			}
		}
	}
}

// findComparison returns the first line that matches errnoComparison, or "". That pattern is too slow for all lines.
func findComparison(source string) string {
	for line := range strings.Lines(source) {
		mayMatch := strings.Contains(line, "syscall.") || strings.Contains(line, "unix.") || strings.Contains(line, "windows.")
		if mayMatch && errnoComparison.MatchString(line) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

func isBuiltOutsideLinux(t *testing.T, file string) bool {
	t.Helper()
	return slices.ContainsFunc([]string{"darwin", "windows"}, func(system string) bool {
		target := build.Context{GOOS: system, GOARCH: "amd64", BuildTags: []string{"slow"}}
		isBuilt, err := target.MatchFile(filepath.Split(file))
		if err != nil {
			t.Fatal(err)
		}
		return isBuilt
	})
}
