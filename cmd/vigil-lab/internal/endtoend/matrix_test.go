//go:build slow

package endtoend_test

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/matrix"
	"vigil/internal/lab"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// The matrix runs as users run it, with every fault in its quickest form, and writes a page. It does not run parallel
// to other tests, since it starts many processes.
func TestMatrix(t *testing.T) {
	rig.NeedPackets(t)
	dir := t.TempDir()
	page, table := filepath.Join(dir, "page.html"), filepath.Join(dir, "cells.csv")
	contenders := []string{"vigil", "vigil-redundant", "nats.go", "nats.go-1s", "none"}
	faults := testenv.Pick(nil, []string{"kill", "power-off", "freeze", "slow-uplink"}, matrix.FaultNames())
	p := rig.StartProgram(t, nil, "vigil-lab", "matrix", "--quick", "--json", "--html", page, "--csv", table, "--fault", strings.Join(faults, ","), "--contender", strings.Join(contenders, ","))
	select {
	case <-p.Ended: // faults run one after another if clients publish
	case <-time.After(4 * testenv.Patience):
	}
	// checkCell decides about broken promises.
	if status := p.Status(t); status != 0 && !(status == 1 && strings.Contains(p.Err.String(), "promise was broken")) {
		t.Errorf("exit status %d: %s", status, &p.Err)
	}
	lines := p.Out.Lines()
	tried := make(map[string]bool)
	for _, line := range lines {
		var c matrix.Cell
		testenv.Must(t, json.Unmarshal([]byte(line), &c))
		tried[c.Fault] = true
		checkCell(t, c)
	}
	for _, fault := range faults {
		isLeftOut := fault == "zero-window" && strings.Contains(p.Err.String(), "left out: "+fault) // too heavy for --quick
		if !tried[fault] && !isLeftOut && !strings.Contains(p.Err.String(), "skipped: "+fault) {
			t.Errorf("%s was neither tried nor skipped", fault)
		}
	}
	text, err := os.ReadFile(table)
	testenv.Must(t, err)
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	testenv.Must(t, err)
	if len(rows) != 1+len(lines) {
		t.Errorf("%d rows of CSV, %d lines of JSON", len(rows), len(lines))
	}
	t.Run("page", func(t *testing.T) { checkPage(t, page) })
}

// nats.js behind vigil proxy detects a power loss, also at a server that requires TLS and a login.
func TestMatrixBehindProxy(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	if errors.Is(natsJSErr, errors.ErrUnsupported) && os.Getenv("VIGIL_REQUIRE_NODE") == "" {
		t.Skipf("UNSUPPORTED: %v", natsJSErr)
	}
	testenv.Must(t, natsJSErr)
	p := rig.StartProgram(t, nil, "vigil-lab", "matrix", "--json", "--contender", lab.VigilProxyName, "--broker", lab.NATSServerSecured, "--fault", "power-off", "--activity", "receiving")
	if status := p.Status(t); status != 0 || len(p.Out.Lines()) != 1 {
		t.Fatalf("exit status %d, want 0 and one result: %s%s", status, &p.Out, &p.Err)
	}
	var c matrix.Cell
	testenv.Must(t, json.Unmarshal([]byte(p.Out.Lines()[0]), &c))
	if c.Contender != lab.VigilProxyName || c.DetectedMS == nil || !strings.Contains(c.Cause, "host or network gone") || !c.Resumed {
		t.Errorf("want the proxy's cause, and messages after the fault: %s", &p.Out)
	}
}

// checkCell checks the results that are certain for a client and a fault.
func checkCell(t *testing.T, c matrix.Cell) {
	t.Helper()
	connClosed := slices.Contains([]string{"shutdown", "kill", "reset", "lame-duck"}, c.Fault)
	detected := c.DetectedMS != nil
	// After the fault, any client can get a FIN or RST. So only an earlier loss shows that a client detects silent faults.
	detectedDuringFault := detected && *c.DetectedMS <= c.FaultMS
	// A silent fault of 5 s is longer than the bounds of three clients. The others do not detect it.
	silent := slices.Contains([]string{"power-off", "freeze", "cut", "cut-from-broker", "nat-evicted", "crash-fin-lost", "unreachable"}, c.Fault)
	quick := strings.HasPrefix(c.Contender, "vigil") || c.Contender == "nats.go-1s"
	late := strings.HasPrefix(c.Broken, "detected ") // only integration/detection/twoseconds checks the time
	// On a busy machine, a broker can really hang for 2 s. That must cost no message.
	harmless := (strings.HasSuffix(c.Broken, "false alarms") || strings.HasSuffix(c.Broken, "as stale")) && c.Missed == 0
	switch {
	case c.Broken != "" && !late && !harmless:
		t.Errorf("%s on %s: %s: %+v", c.Fault, c.Broker, c.Broken, c)
	case connClosed && !detected:
		t.Errorf("%s on %s: %s did not react although its kernel reported the end of the connection: %+v", c.Fault, c.Broker, c.Contender, c)
	case silent && quick && !detected:
		t.Errorf("%s on %s: %s did not detect it: %+v", c.Fault, c.Broker, c.Contender, c)
	case silent && !quick && detectedDuringFault:
		t.Errorf("%s on %s: %s detected it, although its settings do not allow that: %+v", c.Fault, c.Broker, c.Contender, c)
	case !c.Dead && !quick && c.FalseAlarms > 0:
		t.Errorf("%s on %s: %s has a false alarm, but cannot detect anything: %+v", c.Fault, c.Broker, c.Contender, c)
	case silent && quick && c.CauseRight != nil && !*c.CauseRight:
		t.Errorf("%s on %s: %s gives a wrong cause: %s", c.Fault, c.Broker, c.Contender, c.Cause)
	}
}

// checkPage opens the page in a browser, whose console must stay empty.
func checkPage(t *testing.T, page string) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	cmd := testenv.Browser(ctx, t, "file://"+page, "--enable-logging=stderr", "--dump-dom")
	var log bytes.Buffer
	cmd.Stderr = &log
	dom, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, &log)
	}
	if strings.Contains(log.String(), "CONSOLE") {
		t.Errorf("the page has errors: %s", &log)
	}
	for _, want := range []string{"<h1>nats.go would miss messages for up to 360&nbsp;s, computed from its settings, when", "nats-cluster, receiving</h2>", ">(360 s)<", `id="cells"`} {
		if !strings.Contains(string(dom), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// An interrupted matrix writes the results so far, and a killed one writes nothing. Neither leaves processes or
// networks.
func TestMatrixInterrupted(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	if len(rig.Processes()) == 0 {
		t.Skip("UNSUPPORTED: no /proc to find processes in")
	}
	for _, signal := range []os.Signal{os.Interrupt, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "cells.csv")
			p := rig.StartProgram(t, nil, "vigil-lab", "matrix", "--quick", "--csv", file, "--fault", "power-off,freeze,nat-evicted", "--outage", "30s", "--contender", "vigil,none")
			pid := p.Cmd.Process.Pid
			testenv.Eventually(t, "the matrix's contenders run", func() bool { return len(rig.Descendants(pid)) >= 2*5 })
			family := rig.Descendants(pid)
			p.Signal(t, signal)
			if status := p.Status(t); signal == os.Interrupt && status != 130 {
				t.Errorf("exit status %d, want 130", status)
			}
			testenv.Eventually(t, "the matrix's processes have ended", func() bool { return len(rig.Alive(family)) == 0 })
			if _, err := os.Stat(file); (err == nil) != (signal == os.Interrupt) {
				t.Errorf("after %v the file of what was measured: %v", signal, err)
			}
		})
	}
}

// Invalid arguments of the matrix are usage errors.
func TestMatrixErrors(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"--fault nope", "--contender nope", "--broker nope", "--activity nope", "--repeat 0", "--watch -1s",
		"--outage 2h", "--nats-ping-interval -1s", "--quick --full", "extra"} {
		t.Run(args, func(t *testing.T) {
			rig.CheckOneLine(t, rig.StartProgram(t, nil, "vigil-lab", append([]string{"matrix"}, strings.Fields(args)...)...), 2)
		})
	}
}
