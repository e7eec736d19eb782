//go:build slow

package cli_test

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// At a server with a domain, StoreAsync waits for a missing stream without end.
func TestPubEndsAtALaterSubjectInADomain(t *testing.T) {
	t.Parallel()
	url := natsserver.Start(t, server.Options{JetStream: true, JetStreamDomain: "edge", StoreDir: t.TempDir()}).ClientURL()
	js := streamsOf(t, url)
	defer js.Conn().Close()
	createStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.1"}})
	wantFailures(t, 1, "--server="+url, map[string]string{"pub -J s.{n} x --count 2": "no stream holds the subject s.2"})
}

// Only a plain subscriber has the second subject, and the user may not ask the JetStream API.
func TestPubEndsAtALaterSubjectWithoutTheAPI(t *testing.T) {
	t.Parallel()
	writer := &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"s.*"}}}
	url := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir(), NoAuthUser: "admin",
		Users: []*server.User{{Username: "admin", Password: "p"}, {Username: "writer", Password: "p", Permissions: writer}}}).ClientURL()
	js := streamsOf(t, url)
	defer js.Conn().Close()
	_, err := js.Conn().SubscribeSync("s.2")
	testenv.Must(t, err)
	createStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.1"}})
	wantFailures(t, 1, "--server="+url, map[string]string{"pub -J s.{n} x --count 2 --user writer --password p": "no stream has answered"})
}
