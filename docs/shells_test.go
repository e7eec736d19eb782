package docs

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

const (
	// unixMark allows Unix syntax in the commands on its line, and in the blocks up to the next heading.
	unixMark = "Unix shell"
	// unixPageMark allows it on the whole page.
	unixPageMark = "The commands on this page need a Unix shell"
)

// unixSyntax has the syntax that PowerShell or cmd.exe reads differently, outside double quotes.
var unixSyntax = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`'`), "cmd.exe has no single quotes"},
	{regexp.MustCompile(`""`), "PowerShell 5 drops an empty argument"},
	{regexp.MustCompile(`^\w+=`), "only Unix sets a variable before a command"},
	{regexp.MustCompile(` -\w[^ ]*\.`), "PowerShell splits -flag=a.b at the dot"},
	{regexp.MustCompile(`[<&;*?^(){}]|\.>| [~@]|\\$`), "the shells differ in a special character"},
	{regexp.MustCompile(`(^|\| )(cat|curl|fg|grep|kill|tail) `), "a shell of Windows lacks the program, or has another one"},
}

var (
	doubleQuoted = regexp.MustCompile(`"[^"]+"`)
	expansion    = regexp.MustCompile(`\$[\w({!?]|%\w+%|\\"`) // special in double quotes, too
	comment      = regexp.MustCompile(`(^| )#|   `)           // also text in a second column
	commandStart = regexp.MustCompile(`^(\w+=\S+ )?(vigil|vigil-lab|go|nats|docker|curl) `)
)

// shellProblem returns the reason why one of bash, zsh, PowerShell and cmd.exe misreads a command, or "".
func shellProblem(command string, isForUnix bool) string {
	bare := doubleQuoted.ReplaceAllString(command, "_")
	mayBeFileContent := isForUnix && !commandStart.MatchString(command)
	switch {
	case comment.MatchString(bare) && !mayBeFileContent:
		return "zsh and cmd.exe pass a comment to the program"
	case isForUnix:
		return ""
	case expansion.MatchString(command):
		return "the shells differ in variables and escapes"
	}
	for _, syntax := range unixSyntax {
		if syntax.pattern.MatchString(bare) {
			return syntax.reason
		}
	}
	return ""
}

// shellProblems checks the shell blocks of a page, and the commands in its text.
func shellProblems(page string) (problems []string) {
	isUnixPage := strings.Contains(page, unixPageMark)
	check := func(command string, isMarked bool) {
		if problem := shellProblem(command, isMarked || isUnixPage); problem != "" {
			problems = append(problems, fmt.Sprintf("%s: %s", command, problem))
		}
	}
	inBlock, isUnixSection := false, false
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "```"):
			inBlock = line == "```sh"
		case inBlock:
			check(line, isUnixSection)
		case strings.HasPrefix(line, "#"):
			isUnixSection = false
		default:
			isMarked := strings.Contains(line, unixMark)
			isUnixSection = isUnixSection || isMarked
			for _, code := range span.FindAllStringSubmatch(line, -1) {
				if commandStart.MatchString(code[1]) {
					check(code[1], isMarked)
				}
			}
		}
	}
	return problems
}

func TestPagesSuitEveryShell(t *testing.T) {
	for _, page := range append(pages(t), "examples/README.md") {
		for _, problem := range shellProblems(readFile(t, page)) {
			t.Errorf("%s: %s", page, problem)
		}
	}
}

var (
	helpExamples     = regexp.MustCompile("Example: +(?:`([^`]*)`|\"(.*)\")")
	singleQuotedHint = regexp.MustCompile(` --[a-z_-]+ '.*`)
)

func TestHelpAndHintsSuitEveryShell(t *testing.T) {
	examples := 0
	for _, dir := range []string{"cmd", "guard", "internal/cli", "internal/doctor", "internal/move", "internal/proxy", "publisher", "subscriber"} {
		err := fs.WalkDir(repository, dir, func(name string, _ fs.DirEntry, err error) error {
			if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source := readFile(t, name)
			if hint := singleQuotedHint.FindString(source); hint != "" {
				t.Errorf("%s:%s: cmd.exe has no single quotes", name, hint)
			}
			for _, found := range helpExamples.FindAllStringSubmatch(source, -1) {
				examples++
				checkHelpExamples(t, name, found[1]+found[2])
			}
			return err
		})
		testenv.Must(t, err)
	}
	if examples < 10 {
		t.Errorf("only %d commands have examples", examples)
	}
}

// checkHelpExamples checks the indented lines of text. The others are headings.
func checkHelpExamples(t *testing.T, file, text string) {
	t.Helper()
	isForUnix := false
	for line := range strings.SplitSeq(text, "\n") {
		command, isCommand := strings.CutPrefix(line, "  ")
		if !isCommand {
			isForUnix = strings.Contains(line, unixMark)
		} else if problem := shellProblem(command, isForUnix); problem != "" {
			t.Errorf("%s: %s: %s", file, command, problem)
		}
	}
}

func TestShellProblemsAreFound(t *testing.T) {
	for _, page := range []string{
		"`vigil sub 'a'`",
		"`vigil sub a.>`",
		"`vigil sub \"$SYS.a\"`",
		"`vigil req a \"\"`",
		"`vigil pub a < file`",
		"`A=b go test`",
		"`go mod edit -require=a@v0.0.0`",
		"`curl -d a b`",
		"In a Unix shell:\n```sh\nvigil broker # terminal 1\n```",
		"In a Unix shell.\n## Next\n```sh\nvigil broker &\n```",
	} {
		if shellProblems(page) == nil {
			t.Errorf("%q is accepted", page)
		}
	}
}
