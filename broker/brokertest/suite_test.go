//go:build slow

package brokertest_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
)

// natsClient returns a client with nats.go and some options.
func natsClient(opts ...nats.Option) func(t testing.TB, url, subject string, got func([]byte)) func() {
	return func(t testing.TB, url, subject string, got func([]byte)) func() {
		nc, err := nats.Connect(url, append([]nats.Option{nats.Name("suite"), nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true)}, opts...)...)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Subscribe(subject, func(m *nats.Msg) { got(m.Data) }); err != nil {
			t.Fatal(err)
		}
		closed := nc.StatusChanged(nats.CLOSED)
		return func() {
			nc.Close()
			<-closed
		}
	}
}

func onNATS(t testing.TB) *brokertest.Broker { return natstest.Start(t) }

func TestSuite(t *testing.T) {
	t.Parallel()
	// nats.go counts its own pauses as the broker's silence. So a shorter heartbeat would end connections before the fault on a busy
	// machine.
	tuned := natsClient(nats.PingInterval(time.Second), nats.MaxPingsOutstanding(4), nats.Timeout(time.Second),
		nats.ReconnectWait(20*time.Millisecond), nats.ReconnectJitter(10*time.Millisecond, 0))
	for name, c := range map[string]brokertest.Client{
		"vigil":                        {Start: vigilClient, Notice: testTimeout},
		"vigil on nats-server":         {Start: vigilClient, Notice: testTimeout, Broker: onNATS},
		"nats.go":                      {Start: natsClient()},
		"nats.go on nats-server":       {Start: natsClient(), Broker: onNATS},
		"nats.go tuned":                {Start: tuned, Notice: testTimeout},
		"nats.go tuned on nats-server": {Start: tuned, Notice: testTimeout, Broker: onNATS},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			brokertest.Suite(t, c)
		})
	}
}

// suiteEnv makes a child process run the suite. For TestFailingSuite, its value is the timeout.
const suiteEnv = "VIGIL_BROKERTEST_SUITE"

// The suite fails for a client that never reconnects.
func TestFailingSuite(t *testing.T) {
	if timeout, err := time.ParseDuration(os.Getenv(suiteEnv)); err == nil {
		brokertest.Suite(t, brokertest.Client{Start: natsClient(nats.NoReconnect(), nats.Timeout(testTimeout)), Notice: timeout, Back: timeout})
		return
	}
	t.Parallel()
	dir := t.TempDir()
	run := func(timeout time.Duration, selection string) ([]byte, error) {
		cmd := exec.Command(os.Args[0], "-test.run=^TestFailingSuite$", selection, "-test.v", "-test.timeout=5m", "-test.artifacts", "-test.outputdir="+dir)
		cmd.Env = append(os.Environ(), suiteEnv+"="+timeout.String())
		return cmd.CombinedOutput()
	}
	// The faults that the client survives get a long timeout, the others a short one.
	const survived = "^TestFailingSuite$/faults/^(latency|bandwidth|slow_reader)$"
	out, err := run(500*time.Millisecond, "-test.skip="+survived)
	if err == nil {
		t.Error("it did not fail")
	}
	more, err := run(testTimeout, "-test.run="+survived)
	if err != nil {
		t.Errorf("%v: %s", err, more)
	}
	out = append(out, more...)
	var table []string
	for line := range strings.Lines(string(out)) {
		if f := strings.Fields(line); len(f) > 3 && (f[len(f)-3] == "ok" || f[len(f)-3] == "FAIL") || strings.Contains(line, "survived") {
			table = append(table, strings.TrimSpace(line[:min(len(line), 48)]))
		}
	}
	golden(t, "suite_table", strings.Join(table, "\n")+"\n")
	// The reports of failed tests are artifacts.
	kept := 0
	for _, name := range regexp.MustCompile(`complete timeline and transcripts of \S+ (\S+)`).FindAllStringSubmatch(string(out), -1) {
		if _, err := os.Stat(name[1]); err != nil || !strings.HasPrefix(name[1], dir) {
			t.Errorf("%s is not an artifact: %v", name[1], err)
		}
		kept++
	}
	if kept != 12 {
		t.Errorf("got %d files, want one for each failure", kept)
	}
}

func TestSuiteCountsOnlyWhatItHasTested(t *testing.T) {
	if os.Getenv(suiteEnv) != "" {
		brokertest.Suite(t, brokertest.Client{Start: natsClient(nats.Timeout(testTimeout)), Broker: func(t testing.TB) *brokertest.Broker {
			if strings.HasSuffix(t.Name(), "kill") {
				t.Skip("this broker cannot be killed")
			}
			return brokertest.Start(t)
		}})
		return
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$/faults/^(kill|freeze|latency)$", "-test.v", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), suiteEnv+"=1")
	out, err := cmd.CombinedOutput()
	want := regexp.MustCompile(`(?s)kill +skip.*freeze +partly.*latency +ok.* 1 of 15 survived, 1 partly tested: set Client.Notice`)
	if err != nil || !want.Match(out) {
		t.Errorf("got the error %v, and want %s in:\n%s", err, want, out)
	}
}
