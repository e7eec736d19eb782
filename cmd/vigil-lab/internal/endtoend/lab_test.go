//go:build slow

package endtoend_test

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// labKeys are the keys of each object from `vigil-lab --json`, which must not change.
var labKeys = []string{
	"broker", "cause", "computed_ms", "contender", "deaf_ms", "detected_ms", "fault", "missed", "mode", "paused_ms",
	"reconnected_ms", "resumed", "resumed_ms", "run_id", "silence_ms", "uncovered",
}

// labRows are the brokers and clients in the output, in order.
var labRows = []string{
	"vigil vigil", "vigil vigil-replay", "vigil nats.go-guarded", "vigil nats.go-1s", "vigil nats.go",
	"nats-server vigil-redundant", "nats-server vigil", "nats-server vigil-replay",
	"nats-server nats.go-redundant", "nats-server nats.go-guarded", "nats-server nats.go-1s", "nats-server nats.go",
}

// The lab runs as users run it, in each mode. It isolates itself, wherever these tests run.
func TestLab(t *testing.T) {
	t.Parallel()
	for _, mode := range rig.BothModes {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			if mode == fault.PacketsDropped {
				rig.NeedPackets(t)
			}
			p := rig.StartProgram(t, nil, "vigil-lab", "--json", "--outage", "8s", "--mode", string(mode))
			status := p.Status(t)
			if log := p.Err.String(); (status != 0 || log != "") && (status != 1 || !busyMachine.MatchString(log)) {
				t.Fatalf("exit status %d, standard error: %s", status, log)
			}
			lines := p.Out.Lines()
			if len(lines) != len(labRows) {
				t.Fatalf("%d lines, want %d:\n%s", len(lines), len(labRows), &p.Out)
			}
			for k, line := range lines {
				broker, contender, _ := strings.Cut(labRows[k], " ")
				checkLabLine(t, line, mode, broker, contender)
			}
		})
	}
}

// busyMachine matches the lab's errors that a busy machine can cause. Vigil's subscriber may need more than 2 s: only
// integration/detection/twoseconds checks that time. And a server may really hang for 2 s, while the subscriber keeps its connection.
var busyMachine = regexp.MustCompile(`^(.*vigil's subscriber on \S+: (detected |reported \d+ working connections as stale).*\n)+$`)

// A very short incident has a result for each broker and client.
func TestShortIncident(t *testing.T) {
	t.Parallel()
	const moment = 300 * time.Millisecond
	results, err := experiments.Incident{Mode: fault.Proxied, Healthy: moment, Outage: moment, After: moment, Interval: 50 * time.Millisecond}.Run(t.Context())
	testenv.Must(t, err)
	var rows []string
	for _, r := range results {
		rows = append(rows, r.Broker+" "+r.Contender)
		line, err := json.Marshal(r)
		testenv.Must(t, err)
		checkLabKeys(t, line)
	}
	if !slices.Equal(rows, labRows) {
		t.Errorf("results of %q, want %q", rows, labRows)
	}
}

// The servers refuse clients without TLS or without the login, so each client needs both to have a result.
func TestLabWithTLS(t *testing.T) {
	t.Parallel()
	p := rig.StartProgram(t, nil, "vigil-lab", "--tls", "--json", "--outage", "3s", "--mode", string(fault.Proxied))
	status := p.Status(t)
	log := p.Err.String()
	if status != 0 && !busyMachine.MatchString(log) {
		t.Fatalf("exit status %d, standard error: %s", status, log)
	}
	lines := p.Out.Lines()
	if len(lines) != len(labRows) {
		t.Fatalf("%d lines, want %d:\n%s", len(lines), len(labRows), &p.Out)
	}
	for _, line := range lines {
		checkLabKeys(t, []byte(line))
	}
}

// checkLabKeys checks the keys of one object.
func checkLabKeys(t *testing.T, line []byte) {
	t.Helper()
	var keys map[string]any
	testenv.Must(t, json.Unmarshal(line, &keys))
	if got := slices.Sorted(maps.Keys(keys)); !slices.Equal(got, labKeys) {
		t.Errorf("keys %v, want %v", got, labKeys)
	}
}

// checkLabLine checks one object.
func checkLabLine(t *testing.T, line string, mode fault.Mode, broker, contender string) {
	t.Helper()
	checkLabKeys(t, []byte(line))
	var r experiments.Result
	testenv.Must(t, json.Unmarshal([]byte(line), &r))
	if r.Broker != broker || r.Contender != contender || r.Mode != mode || r.Fault != experiments.FaultCrash {
		t.Errorf("%s: want %s, %s, %s, %s", line, broker, contender, mode, experiments.FaultCrash)
	}
	if _, err := uuid.Parse(r.RunID); err != nil {
		t.Errorf("%s: the run's id: %v", line, err)
	}
	ok := r.DetectedMS != nil && r.Resumed
	if contender == "nats.go" { // it detects nothing before the host is back
		ok = r.DetectedMS == nil || *r.DetectedMS >= 8000
	}
	missesNothing := contender == "vigil-replay" || contender == lab.RedundantName || contender == lab.GuardedRedundantName
	if !ok || (r.Missed == 0) != missesNothing {
		t.Errorf("%s", line)
	}
	if contender != "vigil" && contender != lab.RedundantName {
		return
	}
	if r.DetectedMS == nil || !r.Resumed ||
		r.Uncovered == nil || *r.Uncovered != 0 || !strings.HasPrefix(r.Cause, "stale connection, ") {
		t.Fatalf("vigil's subscriber did not detect the loss or resume: %s", line)
	}
	if contender == lab.RedundantName && *r.ResumedMS >= *r.DetectedMS {
		t.Errorf("the second line did not deliver before the loss was detected: %s", line)
	}
}

// An interrupted lab ends at once, and leaves neither processes nor partial results.
func TestLabInterrupted(t *testing.T) {
	t.Parallel()
	for _, mode := range rig.BothModes {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			if mode == fault.PacketsDropped {
				rig.NeedPackets(t)
			}
			if len(rig.Processes()) == 0 {
				t.Skip("UNSUPPORTED: no /proc to find processes in")
			}
			p := rig.StartProgram(t, nil, "vigil-lab", "--json", "--mode", string(mode))
			pid, want := p.Cmd.Process.Pid, len(lab.Brokers())
			if mode == fault.PacketsDropped {
				want++ // the isolated process between them
			}
			testenv.Eventually(t, "the lab's brokers run", func() bool { return len(rig.Descendants(pid)) >= want })
			time.Sleep(500 * time.Millisecond) // the time of the interrupt within the run; the checks hold for any time
			family := rig.Descendants(pid)
			p.Signal(t, os.Interrupt)
			if status := p.Status(t); status != 130 {
				t.Errorf("exit status %d, want 130", status)
			}
			testenv.Eventually(t, "the lab's processes have ended", func() bool { return len(rig.Alive(family)) == 0 })
			if out := p.Out.String(); out != "" {
				t.Errorf("standard output: %q, want nothing", out)
			}
			if log := p.Err.Lines(); len(log) != 1 || log[0] != "vigil-lab: interrupted\n" {
				t.Errorf("standard error: %q", log)
			}
		})
	}
}

// Invalid arguments of the lab are usage errors.
func TestLabErrors(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"--mode nope", "--outage -1s", "--outage 2h", "--nope", "nope"} {
		t.Run(args, func(t *testing.T) {
			rig.CheckOneLine(t, rig.StartProgram(t, nil, "vigil-lab", strings.Fields(args)...), 2)
		})
	}
}
