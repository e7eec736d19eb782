package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"

	"vigil/tools/source"
)

// measurement describes one package.
type measurement struct {
	lines      int
	uses       fileGraph
	cycle      []string // the files of the largest cycle, sorted
	structName string   // of the largest struct
	fields     int      // of the largest struct
}

// measure returns the packages that match a pattern, by their directories in the module at root.
func measure(root, pattern string) (map[string]measurement, error) {
	loaded, err := source.Load(root, []string{"GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0"}, pattern)
	if err != nil {
		return nil, err
	}
	measured := make(map[string]measurement)
	for _, p := range loaded {
		m := measurement{lines: countLines(p), uses: newFileGraph(p)}
		m.cycle = m.uses.largestCycle()
		m.structName, m.fields = largestStruct(p.Types)
		measured[path.Join(".", strings.TrimPrefix(p.PkgPath, p.Module.Path))] = m
	}
	return measured, nil
}

// countLines leaves out generated files.
func countLines(p *packages.Package) (lines int) {
	for _, syntax := range p.Syntax {
		file := p.Fset.File(syntax.Pos())
		// source.Load drops the comment that marks a generated file.
		head, err := parser.ParseFile(token.NewFileSet(), file.Name(), nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil || !ast.IsGenerated(head) {
			lines += file.LineCount()
		}
	}
	return lines
}

type set = map[string]bool

// fileGraph has, at [a][b], the names that file a uses and file b declares.
type fileGraph map[string]map[string]set

func newFileGraph(p *packages.Package) fileGraph {
	fileAt := func(pos token.Pos) string { return filepath.Base(p.Fset.File(pos).Name()) }
	g := make(fileGraph)
	for _, file := range p.Syntax {
		g[fileAt(file.Pos())] = make(map[string]set)
	}
	for use, declared := range p.TypesInfo.Uses {
		if declared.Pkg() != p.Types {
			continue
		}
		from, to := fileAt(use.Pos()), fileAt(declared.Pos())
		if g[from][to] == nil {
			g[from][to] = make(set)
		}
		g[from][to][use.Name] = true
	}
	return g
}

// addNeeded adds a file to needed, with all files that it needs, directly or not.
func (g fileGraph) addNeeded(needed set, file string) {
	needed[file] = true
	for next := range g[file] {
		if !needed[next] {
			g.addNeeded(needed, next)
		}
	}
}

// largestCycle returns the largest strongly connected component, sorted. Without a cycle, that is a single file.
func (g fileGraph) largestCycle() (largest []string) {
	files := slices.Sorted(maps.Keys(g))
	needs := make(map[string]set)
	for _, file := range files {
		needs[file] = make(set)
		g.addNeeded(needs[file], file)
	}
	for _, a := range files {
		cycle := slices.DeleteFunc(slices.Clone(files), func(b string) bool { return !needs[a][b] || !needs[b][a] })
		if len(cycle) > len(largest) {
			largest = cycle
		}
	}
	return largest
}

// largestStruct returns zero values if no struct of the package holds state.
func largestStruct(p *types.Package) (name string, fields int) {
	for _, candidate := range p.Scope().Names() {
		declared, isType := p.Scope().Lookup(candidate).(*types.TypeName)
		if !isType || declared.IsAlias() {
			continue
		}
		if s, ok := declared.Type().Underlying().(*types.Struct); ok && holdsState(s) {
			if n := len(fieldsOf(s, p)); n > fields {
				name, fields = candidate, n
			}
		}
	}
	return name, fields
}

func holdsState(s *types.Struct) bool {
	var hasUnexported, hasJSON bool
	for i := range s.NumFields() {
		hasUnexported = hasUnexported || !s.Field(i).Exported()
		hasJSON = hasJSON || strings.Contains(s.Tag(i), "json:")
	}
	return hasUnexported && !hasJSON
}

// fieldsOf returns the fields of s. It replaces each embedded struct of package p by its fields.
func fieldsOf(s *types.Struct, p *types.Package) map[*types.Var]bool {
	fields := make(map[*types.Var]bool)
	for field := range s.Fields() {
		if named, ok := field.Type().(*types.Named); ok && field.Embedded() && named.Obj().Pkg() == p {
			if embedded, ok := named.Underlying().(*types.Struct); ok {
				maps.Copy(fields, fieldsOf(embedded, p))
				continue
			}
		}
		fields[field] = true
	}
	return fields
}
