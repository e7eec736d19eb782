//go:build slow

package cli_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// The stream loses its majority, and the commands start. Their first requests get no usable answer.
func TestStreamCommandsOutlastAnElection(t *testing.T) {
	t.Parallel()
	options := make([]server.Options, 3)
	for i := range options {
		options[i] = server.Options{JetStream: true, StoreDir: t.TempDir()}
	}
	servers := natsserver.StartCluster(t, options...)
	js := streamsOf(t, servers[0].ClientURL())
	defer js.Conn().Close()
	testenv.Eventually(t, "the stream", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // the first election drops requests, too
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err == nil
	})
	kept := slices.IndexFunc(servers, func(s *server.Server) bool { return !s.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "S") })
	url := servers[kept].ClientURL()
	run(t, 0, "pub", "-J", "s", "x", "--count=2", "-s", url)
	for i, s := range servers {
		if i != kept {
			natsserver.Stop(s)
		}
	}

	watcher := streamsOf(t, url).Conn()
	defer watcher.Close()
	var commands []*process
	for line, subject := range map[string]string{"info S": "$JS.API.STREAM.INFO.S", "ls": "$JS.API.STREAM.LIST"} {
		requests, err := watcher.SubscribeSync(subject)
		testenv.Must(t, err)
		testenv.Must(t, watcher.Flush())
		commands = append(commands, start(t, nil, "", strings.Fields("stream "+line+" --json --timeout 2m -s "+url)...))
		_, err = requests.NextMsg(patience)
		testenv.Must(t, err)
	}
	for i := range servers {
		if i != kept {
			natsserver.Start(t, options[i])
		}
	}
	for _, command := range commands {
		command.wantStatus(t, 0)
		command.stdout.awaitText(t, `"name":"S"`)
	}
}

// A responder gives the answers of an election, one after the other.
func TestStreamInfoRepeatsItsRequest(t *testing.T) {
	t.Parallel()
	url := natsserver.Start(t, server.Options{}).ClientURL()
	nc := streamsOf(t, url).Conn()
	defer nc.Close()
	requests, err := nc.SubscribeSync("$JS.API.>")
	testenv.Must(t, err)
	testenv.Must(t, nc.Flush())
	info := start(t, nil, "", "stream", "info", "S", "--json", "--timeout=2m", "-s", url)
	const noAnswer = ""
	for _, answer := range []string{
		noAnswer,
		`{"error":{"code":503,"err_code":10008}}`,
		`{"config":{"name":"S"},"cluster":{"replicas":[{"name":"n2"}]}}`,
		`{"config":{"name":"S"},"state":{"messages":7}}`,
	} {
		request, err := requests.NextMsg(patience)
		testenv.Must(t, err)
		if answer != noAnswer {
			testenv.Must(t, request.Respond([]byte(answer)))
		}
	}
	info.stdout.awaitText(t, `"messages":7`)
}
