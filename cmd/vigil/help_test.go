package main

import (
	"strings"
	"testing"
)

// The help begins with the problem and the commands. The details follow, and only in the help of the program itself.
func TestHelpOrder(t *testing.T) {
	help := func(args ...string) string {
		var out strings.Builder
		root := rootCommand()
		root.SetOut(&out)
		root.SetArgs(args)
		if err := root.Execute(); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	for _, first := range []string{"--help", "help"} {
		before, after, _ := strings.Cut(help(first), "\n  doctor ")
		if !strings.HasPrefix(before, problem) || strings.Count(before, "\n") > 12 || !strings.Contains(after, "NATS_URL") {
			t.Errorf("vigil %s:\n%s", first, help(first))
		}
	}
	if text := help("sub", "--help"); strings.Contains(text, problem) || !strings.Contains(text, "--within") {
		t.Errorf("vigil sub --help:\n%s", text)
	}
}
