package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

var (
	coreItem = regexp.MustCompile(`(?m)^//  \d\. .*\n(?://     .*\n)*`)
	// fileOrName matches a Go file, a name with a dot, and a name with a capital letter inside.
	fileOrName = regexp.MustCompile(`[\w/]+\.go\b|\w+(?:\.\w+)+|\w*[a-z][A-Z]\w*`)
	tourTable  = regexp.MustCompile(`(?m)^\| step \| functions.*\n((?:\|.*\n)+)`)
)

// tourPackages has the folders of the packages that the tour names.
var tourPackages = map[string]string{
	"connection": "connection",
	"heartbeat":  "heartbeat",
	"lines":      "internal/failover/lines",
	"liveness":   "internal/failover/liveness",
	"subscriber": "subscriber",
}

// In the list of core files, a name without a package is in the file that the text has named last.
func TestTourOfTheCoreFiles(t *testing.T) {
	items := coreItem.FindAllString(readFile(t, "doc.go"), -1)
	if len(items) != 6 {
		t.Fatalf("doc.go lists %d core files, want 6", len(items))
	}
	for _, item := range items {
		words := fileOrName.FindAllString(item, -1)
		if len(words) < 2 {
			t.Fatalf("want a file and a function in:\n%s", item)
		}
		file := words[0]
		for _, w := range words[1:] {
			switch {
			case path.Ext(w) != ".go":
				checkDeclared(t, w, file)
			case strings.HasPrefix(w, "internal/"):
				file = w
			default:
				file = path.Join(path.Dir(file), w)
			}
		}
	}
}

func TestTourOfTheArchitecture(t *testing.T) {
	table := tourTable.FindStringSubmatch(readFile(t, "ARCHITECTURE.md"))
	if table == nil || !span.MatchString(table[1]) {
		t.Fatal("ARCHITECTURE.md has no table of steps and functions")
	}
	for _, name := range span.FindAllStringSubmatch(table[1], -1) {
		checkDeclared(t, name[1], "internal/client/*.go")
	}
}

// checkDeclared looks for a name in its package, or if it has none, in the files that match the pattern.
func checkDeclared(t *testing.T, name, pattern string) {
	t.Helper()
	pkg, rest, _ := strings.Cut(name, ".")
	if dir, ok := tourPackages[pkg]; ok {
		name, pattern = rest, dir+"/*.go"
	}
	files, err := fs.Glob(repository, pattern)
	testenv.Must(t, err)
	declares := func(file string) bool {
		return !strings.HasSuffix(file, "_test.go") && fileDeclares(t, file, name)
	}
	if !slices.ContainsFunc(files, declares) {
		t.Errorf("%s is not declared in %s", name, pattern)
	}
}

// fileDeclares reports whether a file declares a function, a constant, a variable, or a method such as Schedule.Step.
func fileDeclares(t *testing.T, file, name string) bool {
	t.Helper()
	text := readFile(t, file)
	identifier := name[strings.LastIndex(name, ".")+1:]
	if !strings.Contains(text, identifier) { // saves most of the parsing
		return false
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution)
	testenv.Must(t, err)
	var names []string
	ast.Inspect(parsed, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			names = append(names, functionName(node))
			return false
		case *ast.ValueSpec:
			for _, id := range node.Names {
				names = append(names, id.Name)
			}
		}
		return true
	})
	return slices.Contains(names, name)
}

func functionName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	receiver := types.ExprString(f.Recv.List[0].Type)
	return strings.TrimPrefix(receiver, "*") + "." + f.Name.Name
}
