//go:build slow

package otherclients_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

// requireNodeEnv makes the tests fail that would be skipped because there is no Node.
const requireNodeEnv = "VIGIL_REQUIRE_NODE"

// programTimeout limits a run of a JavaScript program.
const programTimeout = 3 * time.Minute

// installed is the directory with the programs, or empty.
var installed string

// modules makes a directory with the programs and the client. removeModules removes it.
var modules = sync.OnceValues(func() (dir string, err error) {
	client, err := natsjs.Install(context.Background())
	if err != nil {
		return "", err
	}
	dir, err = os.MkdirTemp("", "vigil-foreign-")
	if err != nil {
		return "", err
	}
	installed = dir
	for _, name := range []string{"core.mjs", "longjob.mjs", "suite.mjs", "testbroker.mjs"} {
		text, err := os.ReadFile(filepath.Join("js", name))
		if err != nil {
			return "", err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return "", err
		}
	}
	return dir, os.Symlink(filepath.Join(client, "node_modules"), filepath.Join(dir, "node_modules"))
})

func removeModules() error { return os.RemoveAll(installed) }

// needModules returns the directory of the client, and skips the test if it cannot be installed.
func needModules(t *testing.T) (dir string) {
	t.Helper()
	dir, err := modules()
	switch {
	case err == nil:
	case os.Getenv(requireNodeEnv) != "":
		t.Fatalf("%s is set, but: %v", requireNodeEnv, err)
	default:
		t.Skipf("UNSUPPORTED: %v", err)
	}
	return dir
}

// jsTests are the tests in js/core.mjs. The program must report all of them.
var jsTests = []string{
	"connection", "publish and subscribe", "wildcards", "queue groups", "auto unsubscribe", "unsubscribe",
	"no echo", "request and reply", "request many", "no responders", "headers", "large payload",
	"drain a subscription", "drain a connection", "reconnect after an abrupt kill",
}

// jsLine is a line from js/core.mjs.
type jsLine struct {
	Test  string `json:"test"`
	OK    bool   `json:"ok"`
	Error string `json:"error"`
	Event string `json:"event"`
	Tests int    `json:"tests"`
}

// All core features of the official JavaScript client work with the broker. After a kill, the client reconnects.
func TestJavaScript(t *testing.T) {
	dir := needModules(t)
	each(t, func(t *testing.T, b *process) {
		ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
		defer cancel()
		node := exec.CommandContext(ctx, "node", "core.mjs", b.url())
		node.Dir = dir
		var trouble bytes.Buffer
		node.Stderr = &trouble
		out, err := node.StdoutPipe()
		testenv.Must(t, err)
		testenv.Must(t, node.Start())
		told, ended := readJS(t, b, bufio.NewScanner(out))
		if err := node.Wait(); err != nil || trouble.Len() > 0 {
			t.Errorf("node: %v\n%s", err, &trouble)
		}
		if !slices.Equal(told, jsTests) || ended != len(jsTests) {
			t.Errorf("the program reports %q (%d at the end), want %q", told, ended, jsTests)
		}
	})
}

// readJS reads the program's output to its end, kills the broker when the program requests it, and checks the results.
// It returns the names of the tests, and the number of tests that the program has reported.
func readJS(t *testing.T, b *process, lines *bufio.Scanner) (told []string, ended int) {
	t.Helper()
	for lines.Scan() {
		var l jsLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			t.Errorf("the program prints %q: %v", lines.Text(), err)
			continue
		}
		switch {
		case l.Event == "kill":
			b.proc.Kill()
			b.start(t)
		case l.Event == "end":
			ended = l.Tests
		case l.Test == "":
			t.Errorf("the program prints %q", lines.Text())
		default:
			told = append(told, l.Test)
			if !l.OK {
				t.Errorf("%s: %s", l.Test, l.Error)
			}
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Error(err)
	}
	return told, ended
}
