//go:build slow

package otherclients_test

import (
	"bufio"
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/rawconn"
)

// Two subscribers answer no PING for over 30 s. With its defaults, the broker closes the one in Go, which must be stale.
// It only reports the nats.js worker, which is busy with a job, and misses nothing.
func TestBusyIsNotStale(t *testing.T) {
	t.Parallel()
	dir := needModules(t)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testenv.Must(t, err)
	defer log.Close()
	b, err := broker.Start(broker.Config{
		Port: broker.RandomPort, Logger: slog.New(slog.NewTextHandler(log, nil)),
		Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: t.TempDir()})},
	})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, b.Shutdown(context.Background())) }()

	frozen := rawconn.Dial(t, b.URL())
	frozen.Exchange(t, `CONNECT {"name":"frozen","lang":"go"}`+"\r\nSUB other 1\r\nPING\r\n", "PONG")

	const messages = 2000 // more than fit into the sockets, so that write_deadline matters
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	defer cancel()
	node := exec.CommandContext(ctx, "node", "longjob.mjs", b.URL(), strconv.Itoa(messages))
	node.Dir, node.Stderr = dir, t.Output()
	job, err := node.StdinPipe()
	testenv.Must(t, err)
	out, err := node.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, node.Start())
	_, err = bufio.NewReader(out).ReadString('\n')
	testenv.Must(t, err)

	nc, err := natsclient.Connect(b.URL())
	testenv.Must(t, err)
	defer nc.Close()
	for range messages {
		testenv.Must(t, nc.Publish("news", make([]byte, 1000)))
	}

	for _, warning := range []string{`closed a stale client.* name=frozen`, `a subscriber is busy or stale.* name=worker`} {
		pattern := regexp.MustCompile(warning)
		testenv.Eventually(t, warning, func() bool {
			text, err := os.ReadFile(log.Name())
			return err == nil && pattern.Match(text)
		})
	}
	testenv.Must(t, job.Close())
	testenv.Must(t, node.Wait())
}
