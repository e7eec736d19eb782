//go:build slow

package main

import (
	"testing"

	"vigil/internal/testsupport/testenv/compat"
)

// Scripts rely on the commands, flags and exit statuses.
func TestBaseline(t *testing.T) {
	compat.Check(t, "../../internal/testsupport/testenv/compat/vigil-lab.txt", compat.Commands(rootCommand()))
}
