//go:build slow

package otherclients_test

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// The official JavaScript client passes all tests of the suite, with its defaults, which send a PING every 2 min, and
// with settings that detect a silent broker soon.
func TestJavaScriptReconnects(t *testing.T) {
	t.Parallel()
	dir := needModules(t)
	for name, c := range map[string]brokertest.Client{
		"defaults": {Start: jsClient(dir, `{}`)},
		"tuned":    {Start: jsClient(dir, `{"pingInterval": 400, "maxPingOut": 2, "reconnectTimeWait": 50, "timeout": 2000}`), Notice: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "defaults" {
				testenv.NeedLong(t)
			}
			brokertest.Suite(t, c)
		})
	}
}

// jsClient returns a function that runs js/suite.mjs.
func jsClient(dir, options string) func(t testing.TB, url, subject string, got func([]byte)) func() {
	return func(t testing.TB, url, subject string, got func([]byte)) func() {
		node := exec.Command("node", "suite.mjs", url, subject, options)
		node.Dir, node.Stderr = dir, os.Stderr
		in, err := node.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := node.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() { // ends with the program; stop waits
			defer close(done)
			for lines := bufio.NewScanner(out); lines.Scan(); {
				var payload string
				if json.Unmarshal(lines.Bytes(), &payload) == nil {
					got([]byte(payload))
				}
			}
		}()
		return func() {
			in.Close()
			<-done
			if err := node.Wait(); err != nil {
				t.Errorf("node: %v", err)
			}
		}
	}
}

// A test that is written in JavaScript makes faults with vigil test-broker.
func TestJavaScriptTest(t *testing.T) {
	t.Parallel()
	dir := needModules(t)
	vigil := commands.Path(t, "vigil")
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	defer cancel()
	node := exec.CommandContext(ctx, "node", "--test", "testbroker.mjs")
	node.Dir, node.Env = dir, append(os.Environ(), "VIGIL="+vigil)
	out, err := node.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?m)^. pass 2$`).Match(out) {
		t.Errorf("%v\n%s", err, out)
	}
}
