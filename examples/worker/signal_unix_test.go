//go:build slow && unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"vigil/broker/brokertest"
)

func TestSIGTERMDoesNotAckAnUnfinishedJob(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "worker")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", path, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	store(t, b, "1ms", "1h")

	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	program := exec.CommandContext(ctx, path)
	program.Env = append(os.Environ(), "NATS_URL="+b.URL())
	stderr, err := program.StderrPipe()
	must(t, err)
	must(t, program.Start())
	awaited := 2
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		t.Log(lines.Text())
		if !strings.HasSuffix(lines.Text(), `finished "1ms"`) && !strings.HasSuffix(lines.Text(), `began "1h"`) {
			continue
		}
		awaited--
		if awaited == 0 {
			must(t, program.Process.Signal(syscall.SIGTERM))
		}
	}
	must(t, program.Wait())

	startWorker(t, b).await(t, "1h").result <- nil
	awaitAllAcked(t, b) // fails if the finished job returns, too
}
