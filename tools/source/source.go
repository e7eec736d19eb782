// Package source loads the types of a module's packages from their source. That is faster than compiling them.
package source

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/packages"
)

// Load returns packages of the module in a directory. env has further environment variables, such as GOOS. The error
// has the errors in all packages of this module that were loaded.
func Load(dir string, env []string, patterns ...string) ([]*packages.Package, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	loaded, err := packages.Load(&packages.Config{
		Dir: dir, Env: append(os.Environ(), env...), Mode: packages.LoadAllSyntax | packages.NeedModule,
		ParseFile: func(fset *token.FileSet, name string, text []byte) (*ast.File, error) {
			file, err := parser.ParseFile(fset, name, text, parser.SkipObjectResolution)
			if err == nil && !strings.HasPrefix(name, dir+string(filepath.Separator)) {
				emptyFunctions(file)
			}
			return file, err
		},
	}, patterns...)
	errs := []error{err}
	packages.Visit(loaded, nil, func(p *packages.Package) {
		for _, err := range p.Errors {
			if err.Kind != packages.TypeError || p.Module != nil && p.Module.Main { // emptyFunctions causes the others
				errs = append(errs, err)
			}
		}
	})
	return loaded, errors.Join(errs...)
}

// emptyFunctions removes the statements of a dependency. Checking them would take most of the time.
func emptyFunctions(file *ast.File) {
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			f.Body.List = nil
		}
	}
}
