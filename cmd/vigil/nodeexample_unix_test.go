//go:build unix

package main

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
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
)

// The example starts before its proxy and its server, survives a restart of the server, and drains.
func TestNodeExample(t *testing.T) {
	t.Parallel()
	modules, err := natsjs.Install(t.Context())
	if errors.Is(err, errors.ErrUnsupported) && os.Getenv("VIGIL_REQUIRE_NODE") == "" {
		t.Skip("UNSUPPORTED: ", err)
	}
	testenv.Must(t, err)
	source := testenv.MustGet[[]byte](t)(os.ReadFile("../../examples/node/main.mjs"))
	address, serverPort := fmt.Sprintf("127.0.0.1:%d", testenv.Port(t)), testenv.Port(t)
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
	proxy, _ := startProxy(t, nil, "--listen", address, "--server", fmt.Sprintf("127.0.0.1:%d", serverPort))
	proxy.stderr.awaitText(t, "refused")
	first := natsserver.Start(t, server.Options{ServerName: "first", Port: serverPort})
	out.awaitText(t, "connected to first")

	natsserver.Stop(first)
	natsserver.Start(t, server.Options{ServerName: "second", Port: serverPort})
	out.awaitText(t, "reconnected to second\nreceived ticks.node")

	testenv.Must(t, node.Process.Signal(syscall.SIGTERM))
	err = testenv.Await(t, "the end of the example", ended)
	if err != nil || !strings.Contains(out.String(), "\ndrained\n") {
		t.Errorf("error %v, output:\n%s", err, out)
	}
}
