//go:build slow

package matrix

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

func TestPlan(t *testing.T) {
	tests := []struct {
		name   string
		matrix Matrix
		trials int
		err    string
	}{
		{"one", Matrix{Faults: []string{"kill"}, Brokers: []string{lab.Vigil}, Activities: []Activity{IdleActivity}}, 1, ""},
		{"repeated", Matrix{Faults: []string{"kill"}, Brokers: []string{lab.Vigil}, Activities: []Activity{Receiving}, Repeat: 3}, 3, ""},
		{"both brokers, and the cluster", Matrix{Faults: []string{"kill"}, Full: true, Activities: Activities()}, 3 + 3 + 3, ""},
		{"faults of the network are not repeated for a cluster", Matrix{Faults: []string{"cut"}, Quick: true}, 2, ""},
		{"brokers with a login and TLS have only power-off", Matrix{Faults: []string{"kill", "power-off"}, Quick: true}, 3 + 3 + 2, ""},
		{"or the chosen fault", Matrix{Faults: []string{"kill"}, Brokers: []string{lab.VigilSecured}, Quick: true}, 1, ""},
		{"a quick one publishes gently", Matrix{Faults: []string{"slow-uplink"}, Quick: true}, 2, ""},
		{"and not at full speed", Matrix{Faults: []string{"zero-window"}, Quick: true}, 0, "suit each other"},
		{"unknown fault", Matrix{Faults: []string{"earthquake"}}, 0, `unknown fault "earthquake": want one of healthy, shutdown,`},
		{"unknown contender", Matrix{Contenders: []string{"redis"}}, 0, `unknown contender "redis"`},
		{"unknown broker", Matrix{Brokers: []string{"kafka"}}, 0, `unknown broker "kafka"`},
		{"unknown activity", Matrix{Activities: []Activity{"dancing"}}, 0, `unknown activity "dancing"`},
		{"does not go together", Matrix{Contenders: []string{lab.RedundantName}, Brokers: []string{lab.Vigil}}, 0, "vigil-redundant on all brokers except nats-cluster"},
		{"a fault of the network in a cluster, if both are chosen", Matrix{Faults: []string{"cut"}, Brokers: []string{lab.NATSCluster}}, 1, ""},
		{"short faults in a cluster", Matrix{Faults: []string{"cut-4s", "pause-8s"}, Quick: true}, 3 + 3, ""},
		{"nobody", Matrix{Contenders: []string{}}, 0, "0 contenders"},
		{"own settings", Matrix{Faults: []string{"kill"}, Brokers: []string{lab.Vigil}, Contenders: []string{"nats.go:20sx2"}, Quick: true}, 1, ""},
		{"own settings, wrong", Matrix{Contenders: []string{"nats.go:soon"}}, 0, "want nats.go:INTERVALxOUTSTANDING"},
	}
	for _, tt := range tests {
		trials, _, err := tt.matrix.withDefaults().plan()
		if len(trials) != tt.trials || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%s: %d trials, error %v; want %d, %q", tt.name, len(trials), err, tt.trials, tt.err)
		}
	}
}

// For each fault, broker, activity and client, the plan has a trial or names what it leaves out.
func TestNothingIsLeftOutSilently(t *testing.T) {
	clients := []string{"vigil", lab.RedundantName}
	for _, fault := range FaultNames() {
		for _, chosen := range [][]string{nil, {lab.NATSCluster}, {lab.VigilSecured}} {
			for _, a := range Activities() {
				m := Matrix{Faults: []string{fault}, Brokers: chosen, Activities: []Activity{a}, Contenders: clients}
				trials, lines, err := m.withDefaults().plan()
				reasons := strings.Join(lines, "; ")
				if err != nil {
					reasons = err.Error()
				}
				brokers, _ := choose("broker", chosen, Brokers())
				for _, broker := range brokers {
					k := slices.IndexFunc(trials, func(x *trial) bool { return x.Broker == broker && x.activity == a })
					hasAllClients := k >= 0 && len(trials[k].Clients) == len(clients)
					missing := fault
					if k >= 0 {
						missing = lab.RedundantName
					}
					if !hasAllClients && !strings.Contains(reasons, missing+" ") {
						t.Errorf("%s on %s, %s: %s is left out without a reason: %q", fault, broker, a, missing, reasons)
					}
				}
			}
		}
	}
}

// Each fault has its own name and description. Only faults with a dead broker have right causes.
func TestFaultKinds(t *testing.T) {
	seen := make(map[string]bool)
	for _, w := range faultKinds() {
		if w.name == "" || w.about == "" || w.begin == nil && w.name != healthyKind || seen[w.name] {
			t.Errorf("fault %q is not whole", w.name)
		}
		seen[w.name] = true
		if w.dead != (len(w.causeWords) > 0) {
			t.Errorf("%s: dead %v, and right causes %q", w.name, w.dead, w.causeWords)
		}
		if w.silent != (w.when != "") {
			t.Errorf("%s: silent %v, and words for the headline: %q", w.name, w.silent, w.when)
		}
		if err := (Matrix{Faults: []string{w.name}}).Check(); err != nil {
			t.Errorf("%s is never tried: %v", w.name, err)
		}
	}
}

// For some clients, the detection time depends on the data that their kernel has.
func TestLatest(t *testing.T) {
	tests := []struct {
		fault     string
		activity  Activity
		contender string
		want      time.Duration
		known     bool
	}{
		{"power-off", Receiving, "vigil", 1800 * time.Millisecond, true},
		{"power-off", Publishing, lab.VigilProxyName, 1800 * time.Millisecond, true},
		{"power-off", Receiving, "nats.go-20s", time.Minute, true},
		{"power-off", Publishing, "nats.go-20s", time.Minute, false},
		{"power-off", Receiving, "keepalive-1/1/3", 4 * time.Second, true},
		{"power-off", Publishing, "keepalive-1/1/3", retransmission, true},
		{"freeze", Receiving, "keepalive-1/1/3", 0, true},
		{"crash-fin-lost", Receiving, "keepalive-1/1/3", 0, false},
		{"power-off", Receiving, "user-timeout-2s", 0, true},
		{"power-off", Publishing, "user-timeout-2s", 2 * time.Second, true},
		{"fin-lost", Receiving, "nats.go", 0, false},
		{"power-off", Receiving, "none", 0, true},
	}
	for _, tt := range tests {
		c, err := lab.ContenderNamed(tt.contender)
		if err != nil {
			t.Fatal(err)
		}
		trial := trial{kind: kindNamed(tt.fault), activity: tt.activity}
		if got, known := trial.maxDetection(c); got != tt.want || known != tt.known {
			t.Errorf("%s, %s, %s: %v %v, want %v %v", tt.fault, tt.activity, tt.contender, got, known, tt.want, tt.known)
		}
	}
}

// TestMatrix runs a small matrix with real sockets, in each activity and with a cluster. It has a program that is
// watched from outside, and clients that report events.
func TestMatrix(t *testing.T) {
	testenv.NeedAll(t)
	needPackets(t)
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("no bash for the program")
	}
	// It dials again when the connection is closed.
	program := bash + ` -c 'while :; do exec 3<>/dev/tcp/$(echo {url} | sed "s|nats://||;s|:|/|") && ` +
		`echo "CONNECT {}" >&3 && cat <&3 >/dev/null; sleep 0.1; done'`
	var steps, done int
	var found Findings
	for _, m := range []Matrix{
		{Faults: []string{"kill"}, Brokers: []string{lab.NATSServer}, Activities: []Activity{Receiving}},
		{Faults: []string{"power-off"}, Brokers: []string{lab.NATSServer, lab.NATSCluster}, Activities: Activities()},
	} {
		m.Quick, m.Contenders, m.Programs = true, []string{"vigil", "nats.go-1s"}, []string{program}
		m.OnProgress = func(p Progress) { done = p.Done }
		part, err := m.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		checkVerdict(t, part)
		steps += done
		found.Cells = append(found.Cells, part.Cells...)
		found.Skipped = append(found.Skipped, part.Skipped...)
	}
	if len(found.Skipped) > 0 {
		t.Logf("skipped: %q", found.Skipped)
	}
	const trials = 1 + 2*3
	if len(found.Cells)+3*len(found.Skipped) != 3*trials || steps != trials {
		t.Errorf("%d cells and %d steps, want %d and %d", len(found.Cells), steps, 3*trials, trials)
	}
	for _, c := range found.Cells {
		connClosed := c.Fault == "kill" // the kernel closes the connections
		var ok bool
		switch c.Contender {
		case "vigil":
			ok = c.DetectedMS != nil
		case "nats.go-1s":
			ok = c.Activity == Publishing || c.DetectedMS != nil
		default:
			ok = connClosed || c.DetectedMS == nil || *c.DetectedMS > c.FaultMS // it cannot detect a stale connection
		}
		if !ok || (c.PublishedLost != nil) != (c.Activity == Publishing && c.Contender != "program") {
			t.Errorf("%s on %s, %s, %s: %+v", c.Fault, c.Broker, c.Activity, c.Contender, c)
		}
	}
}

// checkVerdict checks that no trial has failed, and that Vigil's subscriber has kept its promises. Only
// integration/detection/twoseconds checks its detection time.
func checkVerdict(t *testing.T, found Findings) {
	t.Helper()
	found.Cells = slices.DeleteFunc(slices.Clone(found.Cells), func(c Cell) bool { return strings.HasPrefix(c.Broken, "detected ") })
	if err := found.Verdict(); err != nil {
		t.Error(err)
	}
}

// If a program ends, the run ends with an error that contains the program's output.
func TestProgramThatEnds(t *testing.T) {
	testenv.NeedAll(t)
	needPackets(t)
	m := Matrix{Faults: []string{"kill"}, Contenders: []string{"vigil"}, Programs: []string{"sh -c 'echo no; echo luck >&2; exit 3'"}, Quick: true}
	found, err := m.Run(t.Context())
	if !errors.Is(err, ErrProgram) || !strings.Contains(err.Error(), "exit status 3; its output: no | luck") || len(found.Cells) > 0 {
		t.Errorf("%d cells, %v", len(found.Cells), err)
	}
}

// nats.js runs with nats-server. Behind vigil proxy, it also runs with other brokers.
func TestNATSJS(t *testing.T) {
	testenv.NeedAll(t)
	needPackets(t)
	dir, err := natsjs.Install(t.Context())
	if errors.Is(err, errors.ErrUnsupported) && os.Getenv("VIGIL_REQUIRE_NODE") == "" {
		t.Skipf("UNSUPPORTED: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := Matrix{
		Faults: []string{"kill", "power-off"}, Contenders: []string{"nats.js", "nats.js-1s", "vigil", lab.VigilProxyName}, NATSJS: dir,
		Brokers: []string{lab.NATSServer, lab.NATSCluster}, Quick: true, Activities: []Activity{Receiving}, Absent: []string{"other: absent"},
	}
	found, err := m.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(found.Failed) > 0 || !slices.Contains(found.Skipped, "other: absent") {
		t.Errorf("failed %q, skipped %q", found.Failed, found.Skipped)
	}
	seen, seenBehindProxy := 0, 0
	for _, c := range found.Cells {
		if c.Contender == "vigil" {
			continue
		}
		if c.Contender == lab.VigilProxyName {
			seenBehindProxy++
			checkBehindProxy(t, c)
			continue
		}
		if seen++; c.Broker != lab.NATSServer {
			t.Errorf("on %s: %+v", c.Broker, c)
		}
		own := c.Fault == "power-off"
		switch {
		case own && c.Contender == "nats.js": // it takes minutes, or until the host is back
			if c.DetectedMS != nil && *c.DetectedMS < c.FaultMS || c.ComputedMS == nil {
				t.Errorf("%+v", c)
			}
		case own:
			if c.DetectedMS == nil || *c.DetectedMS < 1900 || c.Cause != "nats: stale connection" || !c.Resumed {
				t.Errorf("%+v", c)
			}
		case c.DetectedMS == nil || !c.Resumed:
			t.Errorf("%+v", c)
		}
		if c.FalseAlarms != 0 {
			t.Errorf("%+v", c)
		}
	}
	if seen != 2*2 && len(found.Skipped) == 1 {
		t.Errorf("%d cells of nats.js, want 4", seen)
	}
	if seenBehindProxy != 2*2 && len(found.Skipped) == 1 {
		t.Errorf("%d cells of nats.js behind the proxy, want 4", seenBehindProxy)
	}
	m.NATSJS = ""
	if err := m.Check(); !errors.Is(err, ErrNoNATSJS) {
		t.Errorf("not installed: %v", err)
	}
	if m.Contenders = nil; m.Check() != nil {
		t.Error("by default it takes part only where it is installed")
	}
}

// checkBehindProxy checks that a cell has the proxy's cause, detection time and deaf window.
func checkBehindProxy(t *testing.T, c Cell) {
	t.Helper()
	switch {
	case c.DetectedMS == nil || *c.DetectedMS > c.FaultMS || c.CauseRight == nil || !*c.CauseRight:
		t.Errorf("not detected with the right cause: %+v", c)
	case c.Fault == powerOffKind && (c.SilenceMS == nil || !strings.Contains(c.Cause, "host or network gone")):
		t.Errorf("not detected by the proxy: %+v", c)
	case !c.Resumed || c.ReconnectedMS == nil || c.DeafReportedMS == nil:
		t.Errorf("does not receive again, or has no deaf window: %+v", c)
	}
}

// nats.js behind the proxy needs Node, and only some Node processes run at the same time.
func TestPlanBehindProxy(t *testing.T) {
	m := Matrix{Contenders: []string{lab.VigilProxyName}}
	if err := m.Check(); !errors.Is(err, ErrNoNATSJS) {
		t.Errorf("not installed: %v", err)
	}
	if slices.Contains(Matrix{}.withDefaults().Contenders, lab.VigilProxyName) {
		t.Error("it takes part by default, although nats.js is not installed")
	}
	m.NATSJS = "installed"
	trials, _, err := m.withDefaults().plan()
	testenv.Must(t, err)
	d := newDispatcher(m, trials)
	for _, x := range trials {
		if d.fits(x) {
			d.addRunning(x, 1)
		}
	}
	if d.running != maxNodeClients {
		t.Errorf("%d of %d trials start together, want %d", d.running, len(trials), maxNodeClients)
	}
}

func TestTrialsThatNeverStartAreUnfinished(t *testing.T) {
	m := Matrix{Faults: []string{"kill", "power-off"}, Contenders: []string{"none"}, Brokers: []string{lab.Vigil}, Quick: true}.withDefaults()
	trials, _, err := m.plan()
	testenv.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	d := newDispatcher(m, trials)
	d.run(ctx, m.OnProgress)
	if d.found.Unfinished != 2 || d.found.Trials != 2 {
		t.Errorf("found %+v", d.found)
	}
}

// An interrupted matrix returns the findings so far. TestMain checks that no goroutine is left.
func TestMatrixInterrupted(t *testing.T) {
	testenv.NeedAll(t)
	needPackets(t)
	ctx, cancel := context.WithCancel(t.Context())
	m := Matrix{
		Faults: []string{"kill", "power-off"}, Contenders: []string{"none"}, Brokers: []string{lab.Vigil}, Quick: true, Outage: time.Hour,
		OnProgress: func(p Progress) {
			if p.Done == 1 {
				cancel()
			}
		},
	}
	found, err := m.Run(ctx)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want canceled", err)
	}
	if len(found.Cells) != 1 || found.Cells[0].Fault != "kill" || len(found.Failed) > 0 || found.Unfinished != 1 || found.Trials != 2 {
		t.Errorf("found %+v", found)
	}
}
