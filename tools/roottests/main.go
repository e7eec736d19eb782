// Command roottests lists the tests that do more as root than for an ordinary user. So CI need not run the others twice.
// Each line has a package and a test.
//
//	go run -C tools ./roottests
//
// A test is listed if it uses one of the selectors, directly or through other declarations in its directory. Only names
// are compared, so the list can have too many tests. TestMain is ignored: it only prepares for such tests.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// selectors has the functions whose result depends on a privilege. RunLikeGVisor runs other tests, which may need one.
var selectors = []string{"testenv.RunLikeGVisor", "testenv.NeedPrivilege", "faultproxy.CheckDropPackets"}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func main() {
	log.SetFlags(0)
	list := exec.Command("go", "list", "-C", "..", "-tags", "slow", "-f", "{{.ImportPath}} {{.Dir}}", "./...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		log.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		path, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		tests, err := rootTests(dir)
		if err != nil {
			log.Fatal(err)
		}
		for _, test := range tests {
			fmt.Println(path, test)
		}
	}
}

// rootTests returns the tests to list for a directory, sorted.
func rootTests(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := users{}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".go" {
			continue
		}
		name := filepath.Join(dir, entry.Name())
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		if strings.HasSuffix(name, "_test.go") {
			all.addFile(file)
		} else if usesSelector(file) {
			return nil, fmt.Errorf("%s: use %v only in test files: calls from other packages are not found", name, selectors)
		}
	}
	tests := all.of(selectors)
	if slices.Contains(tests, "init") {
		return nil, fmt.Errorf("%s: an init function uses one of %v, so it is unknown which tests are affected", dir, selectors)
	}
	tests = slices.DeleteFunc(tests, func(name string) bool { return name == "TestMain" || !testName.MatchString(name) })
	slices.Sort(tests)
	return tests, nil
}

func usesSelector(file *ast.File) bool {
	u := users{}
	u.addFile(file)
	return len(u.of(selectors)) > 0
}

// users has, for each name, the functions, methods and global variables whose declarations contain it.
type users map[string][]string

func (u users) addFile(file *ast.File) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch decl := node.(type) {
		case *ast.FuncDecl:
			u.add(decl.Name.Name, decl)
			return false
		case *ast.ValueSpec:
			for _, name := range decl.Names {
				u.add(name.Name, decl)
			}
			return false
		}
		return true
	})
}

func (u users) add(user string, decl ast.Node) {
	ast.Inspect(decl, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.Ident:
			u[node.Name] = append(u[node.Name], user)
		case *ast.SelectorExpr:
			if x, ok := node.X.(*ast.Ident); ok {
				name := x.Name + "." + node.Sel.Name
				u[name] = append(u[name], user)
			}
		}
		return true
	})
}

// of returns the direct and indirect users of the names.
func (u users) of(names []string) []string {
	found := slices.Clone(names)
	for i := 0; i < len(found); i++ {
		for _, user := range u[found[i]] {
			if !slices.Contains(found, user) {
				found = append(found, user)
			}
		}
	}
	return found[len(names):]
}
