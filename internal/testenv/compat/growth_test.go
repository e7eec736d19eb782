//go:build slow

package compat

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// packages are small packages for a test, by import path.
type packages map[string]*sourcePackage

func (v packages) Import(path string) (*types.Package, error) {
	if p := v[path]; p != nil {
		return p.Package, nil
	}
	return nil, fmt.Errorf("no package %s", path)
}

// add type-checks a package. Type errors are in its errs.
func (v packages) add(t *testing.T, path, text string) *sourcePackage {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	p := &sourcePackage{files: []*ast.File{file}}
	cfg := types.Config{Importer: v, Error: func(err error) { p.errs = append(p.errs, err) }}
	p.Package, _ = cfg.Check(path, fset, p.files, nil) // the error is the first of errs
	v[path] = p
	return p
}

// recorder is a testing.TB that collects errors and does not fail the test.
type recorder struct {
	testing.TB
	errors []string
}

func (r *recorder) Helper() {}
func (r *recorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

// Check fails for a removed flag, and for a new one that is not recorded. Recording adds lines and
// never removes any.
func TestCheck(t *testing.T) {
	root := func(flags ...string) []string {
		sub := &cobra.Command{Use: "sub SUBJECT", Run: func(*cobra.Command, []string) {}}
		for _, name := range flags {
			sub.Flags().Bool(name, false, "")
		}
		root := &cobra.Command{Use: "prog"}
		root.AddCommand(sub)
		return Commands(root)
	}
	file := filepath.Join(t.TempDir(), "list.txt")
	check := func(updating bool, present []string) []string {
		defer func(was bool) { *update = was }(*update)
		*update = updating
		r := &recorder{TB: t}
		Check(r, file, present)
		return r.errors
	}
	if errs := check(true, root("json", "raw")); errs != nil {
		t.Fatal(errs)
	}
	if errs := check(false, root("json", "raw")); errs != nil {
		t.Errorf("nothing has changed: %q", errs)
	}
	for _, updating := range []bool{false, true} {
		if errs := check(updating, root("json")); len(errs) != 1 || !strings.HasSuffix(errs[0], "rely on it:\nprog sub --raw bool") {
			t.Errorf("a flag is gone: %q", errs)
		}
	}
	if errs := check(false, root("json", "more", "raw")); len(errs) != 1 || !strings.Contains(errs[0], "go generate ./internal/testenv/compat:\nprog sub --more bool") {
		t.Errorf("a flag is new: %q", errs)
	}
	if errs := check(true, root("json", "other")); len(errs) != 1 {
		t.Errorf("a flag has another name: %q", errs)
	}
	if errs := check(false, root("json", "raw")); errs != nil {
		t.Errorf("the other name was recorded: %q", errs)
	}
	if errs := check(true, root("json", "more", "raw")); errs != nil {
		t.Errorf("a flag is recorded: %q", errs)
	}
	if errs := check(false, root("json", "more", "raw")); errs != nil {
		t.Errorf("a flag was recorded: %q", errs)
	}
}

func TestKeys(t *testing.T) {
	p := packages{}.add(t, module+"x", "package x\n"+`
		type Result struct {
			Inner
			Name   string           `+"`json:\"name,omitempty\"`"+`
			Hidden int              `+"`json:\"-\"`"+`
			Each   []*Inner         `+"`json:\"each\"`"+`
			By     map[string]Inner `+"`json:\"by\"`"+`
			Data   []byte
			At     Time `+"`json:\"at\"`"+`
			own    int
		}
		type Inner struct { N *float64 `+"`json:\"n\"`"+` }
		type Time struct { Seconds int }
		func (Time) MarshalJSON() ([]byte, error) { return nil, nil }`)
	want := []string{"u: n number", "u: name string", "u: each array", "u: each[].n number", "u: by object", "u: by.*.n number", "u: Data string", "u: at string"}
	if got := keys("u", "", p.lookup("Result")); !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
}
