//go:build slow

package compat

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// source loads the project's packages, with types. It parses our own files, and reads the compiler's
// export data of all others. golang.org/x/tools/go/packages could do the same, but would add a
// requirement to the module for this test only. Because the test itself opens the files, go test knows
// when a cached result is out of date.
type source struct {
	fset     *token.FileSet
	public   []string // the packages that other modules can import
	others   types.Importer
	packages map[string]*sourcePackage
}

// sourcePackage is a package with its syntax and types.
type sourcePackage struct {
	*types.Package
	info  types.Info
	files []*ast.File
	errs  []error
}

const root = "../../.."

// module is the prefix of all import paths of the project.
const module = "vigil/"

// project returns the packages. All tests share them.
func project(t *testing.T) *source {
	t.Helper()
	s, err := load()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// load finds the packages. They are type-checked when they are imported.
var load = sync.OnceValues(func() (*source, error) {
	cmd := exec.Command("go", "list", "-e", "-export", "-deps", "-f", "{{.ImportPath}} {{.Name}} {{len .GoFiles}} {{.Export}}", "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("go list: %w\n%s", err, exit.Stderr)
	} else if err != nil {
		return nil, err
	}
	exports := make(map[string]string)
	s := &source{fset: token.NewFileSet(), packages: make(map[string]*sourcePackage)}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		path := fields[0]
		if len(fields) == 4 {
			exports[path] = fields[3]
		}
		if ours(path) && fields[1] != "main" && fields[2] != "0" && !slices.Contains(strings.Split(path, "/"), "internal") {
			s.public = append(s.public, path)
		}
	}
	slices.Sort(s.public)
	s.others = importer.ForCompiler(s.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return s, nil
})

func ours(path string) bool { return strings.HasPrefix(path, module) }

// Import implements types.Importer.
func (s *source) Import(path string) (*types.Package, error) {
	if !ours(path) {
		return s.others.Import(path)
	}
	p, err := s.check(path)
	if err != nil {
		return nil, err
	}
	return p.Package, errors.Join(p.errs...)
}

// check type-checks one of our packages. Type errors are in its errs.
func (s *source) check(path string) (*sourcePackage, error) {
	if p := s.packages[path]; p != nil {
		return p, nil
	}
	dir := filepath.Join(root, strings.TrimPrefix(path, module))
	found, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	p := &sourcePackage{info: types.Info{Defs: make(map[*ast.Ident]types.Object), Scopes: make(map[ast.Node]*types.Scope)}}
	for _, name := range found.GoFiles {
		file, err := parser.ParseFile(s.fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.files = append(p.files, file)
	}
	cfg := types.Config{Importer: s, Sizes: types.SizesFor("gc", runtime.GOARCH), Error: func(err error) { p.errs = append(p.errs, err) }}
	p.Package, _ = cfg.Check(path, s.fset, p.files, &p.info) // the error is the first of errs
	s.packages[path] = p
	return p, nil
}
