//go:build slow

package compat

import (
	"go/ast"
	"slices"
	"strconv"
	"testing"

	"vigil/internal/testenv"
)

// Scripts rely on the environment variables that the programs read.
func TestBaselineOfEnvironment(t *testing.T) {
	testenv.NeedAll(t)
	var lines []string
	for _, path := range []string{
		"vigil/broker", "vigil/cmd/vigil", "vigil/cmd/vigil-lab", "vigil/internal/cli",
		"vigil/cmd/vigil/internal/output", "vigil/cmd/vigil/internal/connect", "vigil/cmd/vigil/internal/messagecmd",
		"vigil/cmd/vigil/internal/brokercmd", "vigil/cmd/vigil/internal/doctorcmd", "vigil/cmd/vigil/internal/movecmd",
	} {
		p, err := project(t).check(path)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, p.environment()...)
	}
	slices.Sort(lines)
	Check(t, "environment.txt", slices.Compact(lines))
}

// environment returns the environment variables that a package reads.
func (p *sourcePackage) environment() []string {
	var names []string
	for _, file := range p.files {
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) != 1 {
				return true
			}
			function, isSelector := call.Fun.(*ast.SelectorExpr)
			name, isLiteral := call.Args[0].(*ast.BasicLit)
			if isSelector && isLiteral && slices.Contains([]string{"Getenv", "LookupEnv"}, function.Sel.Name) {
				if text, err := strconv.Unquote(name.Value); err == nil {
					names = append(names, text)
				}
			}
			return true
		})
	}
	return names
}
