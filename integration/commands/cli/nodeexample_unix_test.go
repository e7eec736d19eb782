//go:build slow && unix

package cli_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// nodeExample is a running process of the example.
type nodeExample struct {
	process *os.Process
	out     *capture
	ended   <-chan error
}

// startNodeExample returns after the example's first attempt to connect to address, which fails.
func startNodeExample(t *testing.T, address string) nodeExample {
	t.Helper()
	modules, err := natsjs.Install(t.Context())
	if errors.Is(err, errors.ErrUnsupported) && os.Getenv("VIGIL_REQUIRE_NODE") == "" {
		t.Skip("UNSUPPORTED: ", err)
	}
	testenv.Must(t, err)
	source := testenv.MustGet[[]byte](t)(os.ReadFile("../../../examples/node/main.mjs"))
	notYetProxy := testenv.MustGet[net.Listener](t)(net.Listen("tcp", address))
	testenv.Must(t, notYetProxy.(*net.TCPListener).SetDeadline(time.Now().Add(testenv.Patience)))

	out := &capture{written: make(chan struct{}, 1)}
	node := exec.CommandContext(t.Context(), natsjs.Node, "--input-type=module", "--eval", string(source))
	node.Dir, node.Env, node.Stdout, node.Stderr = modules, append(os.Environ(), "NATS_URL="+address), out, out
	testenv.Must(t, node.Start())
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }() // the end of the test kills the process

	firstAttempt := testenv.MustGet[net.Conn](t)(notYetProxy.Accept())
	testenv.Must(t, errors.Join(notYetProxy.Close(), firstAttempt.Close()))
	return nodeExample{process: node.Process, out: out, ended: ended}
}

// stop sends SIGTERM, and returns the result of the process.
func (n nodeExample) stop(t *testing.T) error {
	t.Helper()
	testenv.Must(t, n.process.Signal(syscall.SIGTERM))
	return testenv.Await(t, "the end of the example", n.ended)
}

// The example starts before its proxy and its server, survives a restart of the server, and drains.
func TestNodeExample(t *testing.T) {
	t.Parallel()
	address, serverPort := fmt.Sprintf("127.0.0.1:%d", testenv.Port(t)), testenv.Port(t)
	node := startNodeExample(t, address)
	proxy, _ := startProxy(t, nil, "--listen", address, "--server", fmt.Sprintf("127.0.0.1:%d", serverPort))
	proxy.stderr.awaitText(t, "refused")
	first := natsserver.Start(t, server.Options{ServerName: "first", Port: serverPort})
	node.out.awaitText(t, "connected to first")

	natsserver.Stop(first)
	natsserver.Start(t, server.Options{ServerName: "second", Port: serverPort})
	node.out.awaitText(t, "reconnected to second\nreceived ticks.node")

	err := node.stop(t)
	if err != nil || !strings.Contains(node.out.String(), "\ndrained\n") {
		t.Errorf("error %v, output:\n%s", err, node.out)
	}
}

func TestNodeExampleStoppedBeforeItsConnection(t *testing.T) {
	t.Parallel()
	node := startNodeExample(t, fmt.Sprintf("127.0.0.1:%d", testenv.Port(t)))
	err := node.stop(t)
	exit, hasFailed := errors.AsType[*exec.ExitError](err)
	if !hasFailed || exit.ExitCode() != 1 {
		t.Errorf("error %v, want status 1; output:\n%s", err, node.out)
	}
}
