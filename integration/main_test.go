package integration_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/integration/internal/cluster"
	"vigil/integration/internal/commands"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
)

// brokerEnv makes this binary run the broker with this name.
const brokerEnv = "VIGIL_INTEGRATION_BROKER"

// feedEnv makes the broker's process also publish numbers to this subject. So no network fault affects the publisher.
// With ":1000" at the end, the messages have 1000 bytes.
const feedEnv = "VIGIL_INTEGRATION_FEED"

// requireEnv makes tests fail that would be skipped because there are no namespaces.
const requireEnv = "VIGIL_REQUIRE_NAMESPACES"

// natsJSErr is the reason why nats.js cannot run here, or nil.
var natsJSErr error

func TestMain(m *testing.M) {
	testenv.Play(lab.Commands())
	cluster.Play()
	if name := os.Getenv(brokerEnv); name != "" {
		os.Exit(serve(name))
	}
	if url := os.Getenv(clientEnv); url != "" {
		os.Exit(subscribe(url))
	}
	if told := os.Getenv(billEnv); told != "" {
		os.Exit(bill(told))
	}
	if testenv.All() { // for TestMatrixBehindProxy; npm has no network after RunIsolated
		_, natsJSErr = natsjs.Install(context.Background())
	}
	os.Exit(fault.RunIsolated(func() int { return run(m) }))
}

// serve runs the process that brokerCommand starts.
func serve(name string) int {
	o := lab.ServeOptions{Store: os.Getenv(storeEnv)}
	files, secure := strings.CutPrefix(name, secureBroker+"\n")
	var trust *tls.Config // for the clients in this process; nil for plain text
	err := error(nil)
	if secure {
		trust, err = trustFile(strings.Split(files, "\n")[0])
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	if subject := os.Getenv(feedEnv); subject != "" {
		go feedFromWithin(os.Args[1], subject, trust)
	}
	if os.Getenv(countEnv) != "" {
		go countFromWithin(os.Args[1], trust)
	}
	if secure {
		err = serveSecurely(strings.Split(files, "\n"), os.Args[1])
	} else {
		err = lab.Serve(name, os.Args[1], o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// feedFromWithin publishes numbers until the process ends.
func feedFromWithin(addr, subject string, trust *tls.Config) {
	pub, err := publisher.Connect(context.Background(), addr, publisher.Config{KeepTrying: true, TLS: trust})
	if err != nil {
		fmt.Fprintln(os.Stderr, "feed:", err)
		return
	}
	subject, length, _ := strings.Cut(subject, ":")
	size, _ := strconv.Atoi(length) // 0 for none
	padding := strings.Repeat("x", size)
	for n := 0; ; n++ {
		if err := pub.Publish(context.Background(), subject, fmt.Appendf(nil, "%d %s", n, padding)); err != nil {
			fmt.Fprintln(os.Stderr, "feed:", err)
			return
		}
		time.Sleep(numberInterval) // paces the load
	}
}

// brokerCommand returns the command that starts this binary as the named broker.
func brokerCommand(name string) fault.Command {
	return fault.Command{Args: []string{fault.AddrPlaceholder}, Env: []string{brokerEnv + "=" + name}}
}

func run(m *testing.M) int {
	testenv.SideBySide(testenv.Pick(40, 32, 16))
	before := descriptors()
	status := m.Run()
	commands.Remove()
	if status == 0 {
		if err := nothingLeft(before); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL:", err)
			status = 1
		}
	}
	return status
}

// nothingLeft returns an error if goroutines, child processes or descriptors were left by the tests.
func nothingLeft(before map[string]int) error {
	err := testenv.FindLeaks(testenv.ObjectStoreLeak...)
	if left := children(os.Getpid()); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("children left: %v", left))
	}
	if more := increased(before, descriptors()); len(more) > 0 {
		err = errors.Join(err, fmt.Errorf("descriptors left: %v", more))
	}
	return err
}

// needPackets skips the test if the kernel does not allow to drop packets.
func needPackets(t *testing.T) {
	t.Helper()
	err := fault.IsolationError()
	switch {
	case err == nil:
	case os.Getenv(requireEnv) != "":
		t.Fatalf("%s is set, but: %v", requireEnv, err)
	default:
		t.Skipf("UNSUPPORTED: %v", err)
	}
}

// withoutOurs returns the environment without the variables of these tests, as in a user's shell.
func withoutOurs() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "VIGIL_") && !strings.HasPrefix(e, "NATS_") {
			env = append(env, e)
		}
	}
	return env
}
