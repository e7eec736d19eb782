package main

import (
	"fmt"
	"testing"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/testenv/compat"
)

// Commands, flags and exit statuses stay the same, because scripts use them.
func TestBaseline(t *testing.T) {
	lines := compat.Commands(rootCommand())
	for status, name := range output.StatusNames {
		lines = append(lines, fmt.Sprintf("vigil check: exit status %d: %s", status, name), fmt.Sprintf("vigil doctor: exit status %d: %s", status, name))
	}
	compat.Check(t, "../../internal/testenv/compat/vigil.txt", lines)
}
