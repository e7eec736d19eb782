//go:build slow

package docs

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testenv/commands"
)

func TestMain(m *testing.M) {
	defer commands.Remove()
	m.Run()
}

var (
	program = regexp.MustCompile(`(?:^|[\s/])(vigil(?:-lab)?)((?: .*)?)$`)
	quoted  = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	word    = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flag    = regexp.MustCompile(`^(--[a-zA-Z_-]+|-[a-zA-Z])(=.*)?$`)
)

// Each command of vigil and vigil-lab on a page exists, and has the flags that are shown.
func TestCommandsOfThePages(t *testing.T) {
	help := make(helpTexts)
	count := 0
	for _, page := range pages(t) {
		text := readFile(t, page)
		var shown []string
		for _, block := range blocks(text, "", "sh") {
			shown = append(shown, strings.Split(block, "\n")...)
		}
		for _, s := range span.FindAllStringSubmatch(text, -1) {
			shown = append(shown, s[1])
		}
		for _, line := range shown {
			line, _, _ = strings.Cut(quoted.ReplaceAllString(line, "_"), " #")
			for part := range strings.SplitSeq(line, " | ") {
				if found := program.FindStringSubmatch(part); found != nil {
					count++
					checkCommand(t, page, part, help, found[1], strings.Fields(found[2]))
				}
			}
		}
	}
	if count < 30 {
		t.Errorf("the pages show %d commands", count)
	}
}

// helpTexts has the output of --help for commands such as "vigil sub".
type helpTexts map[string]string

// of returns the help of a command, or "" if the program refuses the command.
func (h helpTexts) of(t *testing.T, command string) string {
	if _, ok := h[command]; !ok {
		words := strings.Fields(command + " --help")
		out, err := exec.Command(commands.Path(t, words[0]), words[1:]...).Output()
		if err != nil {
			out = nil
		}
		h[command] = string(out)
	}
	return h[command]
}

// checkCommand fails the test if the command does not exist, or if its help does not list one of the flags.
func checkCommand(t *testing.T, page, line string, help helpTexts, command string, args []string) {
	t.Helper()
	for len(args) > 0 && word.MatchString(args[0]) {
		if text := help.of(t, command+" "+args[0]); text == "" || text == help.of(t, command) {
			break // the word is no subcommand
		}
		command, args = command+" "+args[0], args[1:]
	}
	if len(args) > 0 && word.MatchString(args[0]) && !strings.Contains(command, " ") {
		t.Errorf("%s: %s: there is no %s %s", page, line, command, args[0])
	}
	for _, arg := range args {
		f := flag.FindStringSubmatch(arg)
		if f != nil && f[1] != "--help" && !regexp.MustCompile(`(?m)^ +(-\w, )?`+f[1]+`[ ,\n]`).MatchString(help.of(t, command)) {
			t.Errorf("%s: %s: %s has no %s", page, line, command, f[1])
		}
	}
}
