package main

import (
	"strings"
	"testing"

	"vigil/internal/cli"
)

// runInProcess runs a command line in this process and returns its standard output.
func runInProcess(t *testing.T, line string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := rootCommand()
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetOut(&out)
	root.SetArgs(strings.Split(line, "|"))
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestVersion(t *testing.T) {
	printed, err := runInProcess(t, "version")
	if err != nil || !strings.HasPrefix(printed, "vigil "+cli.Version()+"\n") || !strings.Contains(printed, "\ngo") {
		t.Errorf("%s (%v)", printed, err)
	}
	if short, err := runInProcess(t, "--version"); err != nil || short != "vigil version "+cli.Version()+"\n" {
		t.Errorf("%s (%v)", short, err)
	}
}
