package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
)

// The oldest releases with which the guard works. The small module exists so that a program can keep an old nats.go.
const oldestGo, oldestNATS = "1.27.0", "v1.49.0"

// guardModule returns the files of a module that has only the guard, package health, and the packages that they import, without tests.
// Their texts still have the module path oldPath.
func guardModule(all []file, oldPath string) ([]file, error) {
	files := []file{
		{"go.mod", 0o644, fmt.Appendf(nil, "module %s\n\ngo %s\n\nrequire github.com/nats-io/nats.go %s\n", oldPath, oldestGo, oldestNATS)},
		{"README.md", 0o644, fmt.Appendf(nil, guardReadme, oldPath, oldestGo, oldestNATS)},
	}
	if i := slices.IndexFunc(all, func(f file) bool { return f.name == "LICENSE" }); i >= 0 {
		files = append(files, all[i])
	}
	packages := []string{"guard", "health"}
	for i := 0; i < len(packages); i++ {
		for _, f := range all {
			if path.Dir(f.name) != packages[i] || path.Ext(f.name) != ".go" || strings.HasSuffix(f.name, "_test.go") {
				continue
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), f.name, f.text, parser.ImportsOnly)
			if err != nil {
				return nil, err
			}
			for _, imported := range parsed.Imports {
				dir, ours := strings.CutPrefix(strings.Trim(imported.Path.Value, `"`), oldPath+"/")
				if ours && !slices.Contains(packages, dir) {
					packages = append(packages, dir)
				}
			}
			files = append(files, f)
		}
	}
	return files, nil
}

const guardReadme = `# The guard for nats.go

With one more option, nats.go detects a dead server within 2 s and reconnects at once:

	nc, err := nats.Connect(url, nats.MaxReconnects(-1), guard.Option(guard.Config{}))

To add it to a program, and to read the manual:

	go get %[1]s/guard
	go doc %[1]s/guard

It needs Go %[2]s and nats.go %[3]s, or later ones.

This module is generated from a part of Vigil, which has the tests. Make changes there.
`
