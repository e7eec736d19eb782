package docs

import (
	"fmt"
	"go/build"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

var (
	// run_tests is a function of the scripts in .ci, which adds the tag.
	testCommand  = regexp.MustCompile("(?:VIGIL_TEST=\\w+ )?(?:go test|run_tests) [^`#;\n]*")
	argument     = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz|Example)\w*)\(`)
)

// go test passes if a pattern matches nothing, or if a package has no tests without the tag.
func TestEachTestCommandFindsItsTests(t *testing.T) {
	commands := 0
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if name == ".git" && entry.IsDir() || name == "dist" || path.Base(name) == "node_modules" {
			return fs.SkipDir
		}
		if path.Ext(name) != ".md" && path.Dir(name) != ".ci" && name != "Makefile" {
			return err
		}
		for _, command := range testCommand.FindAllString(readFile(t, name), -1) {
			commands++
			if err := checkTestCommand(t, command); err != nil {
				t.Errorf("%s: %s: %v", name, command, err)
			}
		}
		return err
	})
	testenv.Must(t, err)
	if commands < 30 {
		t.Errorf("there are only %d commands", commands)
	}
}

func TestCommandsWithoutTestsAreFound(t *testing.T) {
	for _, command := range []string{
		"go test ./nowhere",
		"go test -run 'Links|Nothing' ./docs",
		"go test ./docs -run TestExamples",
		"go test -bench Links ./docs",
		"VIGIL_TEST=long go test ./docs",
	} {
		if checkTestCommand(t, command) == nil {
			t.Errorf("%s is accepted", command)
		}
	}
}

// checkTestCommand checks that each package of a command has tests, and that each alternative of a pattern matches one. It
// does not look at subtests.
func checkTestCommand(t *testing.T, command string) error {
	args := argument.FindAllString(strings.ReplaceAll(command, `\|`, "|"), -1) // a table escapes the bar
	isSlow := strings.Contains(command, "-tags slow") || slices.Contains(args, "run_tests")
	if strings.HasPrefix(command, testenv.Env) && !isSlow {
		return fmt.Errorf("%s needs -tags slow", testenv.Env)
	}
	var names []string
	for _, arg := range args {
		if !strings.HasPrefix(arg, "./") || arg == "./..." {
			continue
		}
		found := testNames(t, arg, isSlow)
		if len(found) == 0 {
			return fmt.Errorf("%s has no tests", arg)
		}
		names = append(names, found...)
	}
	for i, flag := range args[:len(args)-1] {
		pattern := strings.Trim(args[i+1], `'"`)
		isComputed := strings.Contains(strings.TrimSuffix(pattern, "$"), "$")
		if flag != "-run" && flag != "-bench" || pattern == "^$" || isComputed {
			continue
		}
		if err := checkPattern(pattern, flag == "-bench", names); err != nil {
			return err
		}
	}
	return nil
}

func checkPattern(pattern string, isBenchmark bool, names []string) error {
	pattern, _, _ = strings.Cut(pattern, "/")
	for alternative := range strings.SplitSeq(pattern, "|") {
		want, err := regexp.Compile(alternative)
		if err != nil {
			return err
		}
		matches := func(name string) bool {
			return want.MatchString(name) && strings.HasPrefix(name, "Benchmark") == isBenchmark
		}
		if !slices.ContainsFunc(names, matches) {
			return fmt.Errorf("%s matches nothing", alternative)
		}
	}
	return nil
}

// testNames returns the functions that go test finds on Linux in a package, such as ./guard or ./guard/....
func testNames(t *testing.T, pkg string, isSlow bool) (names []string) {
	linux := build.Context{GOOS: "linux", GOARCH: "amd64", Compiler: "gc"}
	if isSlow {
		linux.BuildTags = []string{"slow"}
	}
	dir, isTree := strings.CutSuffix(path.Clean(pkg), "/...")
	_ = fs.WalkDir(repository, dir, func(name string, _ fs.DirEntry, err error) error { // a missing folder has no tests
		if !strings.HasSuffix(name, "_test.go") || !isTree && path.Dir(name) != dir {
			return err
		}
		if isBuilt, err := linux.MatchFile(path.Join("..", path.Dir(name)), path.Base(name)); !isBuilt {
			return err
		}
		for _, f := range testFunction.FindAllStringSubmatch(readFile(t, name), -1) {
			if f[1] != "TestMain" {
				names = append(names, f[1])
			}
		}
		return nil
	})
	return names
}
