//go:build slow

package main

import (
	"testing"

	"vigil/internal/testenv/compat"
)

// Scripts rely on the commands, flags and exit statuses.
func TestBaseline(t *testing.T) {
	compat.Check(t, "../../internal/testenv/compat/vigil-lab.txt", compat.Commands(rootCommand()))
}
