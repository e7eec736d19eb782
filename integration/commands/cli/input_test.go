//go:build slow

package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv/natsserver"
)

// The command prints a hint while it waits for standard input. A signal stops it.
func TestInputThatNeverEnds(t *testing.T) {
	t.Parallel()
	if len(stopSignals) == 0 {
		t.Skip("processes cannot be sent signals")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	b := runBroker(t, "-p", "-1")
	c := startWith(t, nil, nil, r, "pub", "-s", b.url, "a")
	c.stderr.awaitText(t, "reading the message from standard input")
	if err := c.cmd.Process.Signal(stopSignals[0]); err != nil {
		t.Fatal(err)
	}
	c.wantStatus(t, 130)
}

// After a permission error, each command exits with status 1 and prints the reason.
func TestRefused(t *testing.T) {
	t.Parallel()
	deny := &server.SubjectPermission{Deny: []string{"secret.>"}}
	url := natsserver.Start(t, server.Options{Users: []*server.User{{Username: "app", Password: "pw",
		Permissions: &server.Permissions{Publish: deny, Subscribe: deny}}}}).ClientURL()
	url = strings.Replace(url, "://", "://app:pw@", 1)
	for args, refused := range map[string]string{
		"pub secret.x y":                         `publish to "secret.x"`,
		"pub secret.{n} y --count 0 --every 1ms": `publish to "secret.`,
		"req secret.x y":                         `publish to "secret.x"`,
		"sub open secret.x":                      `subscribe to "secret.x"`,
		"reply secret.x y":                       `subscribe to "secret.x"`,
	} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			_, stderr := run(t, 1, append(strings.Fields(args), "-s", url)...)
			if want := "vigil: this user has no permission to " + refused; !strings.Contains(stderr, want) || strings.Count(stderr, "Violation") != 1 {
				t.Errorf("%s\nwant %s, once", stderr, want)
			}
		})
	}
}
