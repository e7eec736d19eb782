package connect

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"vigil/internal/cli"
)

// runInProcess runs a command line in this process and returns its standard output.
func runInProcess(t *testing.T, line string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := rootCommand()
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetOut(&out)
	root.SetArgs(strings.Split(line, "|"))
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

// The commands create, change, list and select contexts in the files of the nats tool.
func TestContextCommands(t *testing.T) {
	home := writeContexts(t, "", map[string]string{"old": `{"url":"nats://old","user":"u","password":"p4ss","jetstream_domain":"x"}`, "broken": "{"})
	t.Chdir(home)
	if err := os.WriteFile("app.creds", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"context|add|prod|--server|\"tls://u:p4ss@prod\"|--creds|app.creds|--description|for sale|--select",
		"ctx|save|old|--user|joe",
		"context|select|old",
	} {
		if _, err := runInProcess(t, line); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if s, err := loadSettings(Settings{}, ""); err != nil || s.URL != "nats://old" || s.Token != "joe" || s.User != "" || s.Password != "" {
		t.Errorf("changed: %+v, %v", s, err)
	}
	if s, err := loadSettings(Settings{}, "prod"); err != nil || s.Creds != filepath.Join(home, "app.creds") {
		t.Errorf("made: %+v, %v", s, err)
	}
	if text := read(t, filepath.Join(home, "nats", "context", "old.json")); !strings.Contains(text, `"jetstream_domain": "x"`) {
		t.Errorf("a setting of the nats tool was removed: %s", text)
	}
	if got := read(t, filepath.Join(home, "nats", "previous-context.txt")); got != "prod" {
		t.Errorf("the previous context is %q", got)
	}
	list, err := runInProcess(t, "context|ls")
	for _, want := range []string{"* old ", "  prod ", "tls://prod ", "for sale\n", `context "broken"`} {
		if err != nil || !strings.Contains(list, want) || strings.Contains(list, "p4ss") {
			t.Errorf("%s (%v), want %q", list, err, want)
		}
	}
	if list, err := runInProcess(t, "context|ls|--names"); err != nil || list != "broken\nold\nprod\n" {
		t.Errorf("%q, %v", list, err)
	}
	if shown, err := runInProcess(t, "context|show"); err != nil || shown != "url               nats://old\ntoken             (not shown)\njetstream_domain  x\n" {
		t.Errorf("%s (%v)", shown, err)
	}
	if shown, err := runInProcess(t, "context|show|prod"); err != nil || !strings.Contains(shown, "url          tls://prod\n") || !strings.Contains(shown, filepath.Join(home, "app.creds")) {
		t.Errorf("%s (%v)", shown, err)
	}
	for _, line := range []string{"context|add|spare|--nkey|SUACS|--password|env://PASS|--select", "context|show|spare", "context|rm|spare|--force"} {
		if printed, err := runInProcess(t, line); err != nil || strings.Contains(printed, "SUACS") || strings.Contains(line, "show") && !strings.Contains(printed, "env://PASS") {
			t.Errorf("%s: %s (%v)", line, printed, err)
		}
	}
	if s, err := loadSettings(Settings{}, ""); err != nil || s != (Settings{}) {
		t.Errorf("after the selected context was removed: %+v, %v", s, err)
	}
	if _, err := runInProcess(t, "context|select|old"); err != nil {
		t.Fatal(err)
	}
	if _, err := runInProcess(t, "context|unselect"); err != nil {
		t.Fatal(err)
	}
	if s, err := loadSettings(Settings{}, ""); err != nil || s != (Settings{}) {
		t.Errorf("none is selected: %+v, %v", s, err)
	}
	for line, want := range map[string]string{
		"context":                              "'vigil context ls'",
		"context|select":                       "existing contexts: broken old prod",
		"context|select|gone":                  "existing contexts: broken old prod",
		"context|rm|gone":                      "existing contexts: broken old prod",
		"context|show|gone":                    "existing contexts: broken old prod",
		"context|add|../x":                     "want a name",
		"context|add|x|--user|u|--creds|c":     "want only one of --user",
		"context|add|x|--server|a:4222;b:4222": "by commas",
	} {
		if _, err := runInProcess(t, line); !isUsage(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
	if _, err := runInProcess(t, "context|add|broken|--server|x"); err == nil || errors.As(err, new(*cli.UsageError)) {
		t.Errorf("an invalid file was overwritten: %v", err)
	}
}

// rootCommand returns the program with only the commands of this package.
func rootCommand() *cobra.Command {
	root := &cobra.Command{Use: "vigil"}
	root.AddCommand(ContextCommand())
	return root
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestShowUsesTheContextOfTheVariable(t *testing.T) {
	writeContexts(t, "test", map[string]string{"test": `{"url":"nats://test"}`, "prod": `{"url":"nats://prod"}`})
	t.Setenv("NATS_CONTEXT", "prod")
	for line, want := range map[string]string{"context|show": "nats://prod", "context|show|test": "nats://test"} {
		got, err := runInProcess(t, line)
		if err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %q, %v; want %s", line, got, err, want)
		}
	}
}
