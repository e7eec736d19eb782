package main

import (
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv/natsserver"
)

// Piped input is one message, unchanged. With -, or --send-on newline, each line is a message.
func TestPipedInput(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{})
	nc, err := nats.Connect(s.ClientURL(), nats.Timeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	got, err := nc.SubscribeSync("s.>")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Subscribe("s.asked", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil { // answers the req command below
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	const text = "{\r\n\"n\": \"{n}\"}\n\x00\xff\n\n"
	for _, tc := range []struct {
		args, stdin string
		want        []string
	}{
		{"pub s.x", text, []string{text}},
		{"pub s.x --count 2", text, []string{text, text}},
		{"pub s.x", "", []string{""}},
		{"pub s.x --templates", "{{Count}}", []string{"1"}},
		{"pub s.x data", text, []string{"data"}},
		{"pub s.x -", "a\r\nb{n}\n", []string{"a", "b{n}"}},
		{"pub s.x --send-on newline", "a\nb", []string{"a", "b"}},
		{"pub s.x - --send-on eof", "a\nb", []string{"a\nb"}},
		{"pub s.{{Count}} {{Count}} --count 2", "", []string{"1", "2"}},
		{"pub s.{n} {{Count}} --templates=false", "", []string{"{{Count}}"}},
		{"pub s.{n} {{Count}} --no-templates", "", []string{"{{Count}}"}},
		{"req s.asked --timeout 20s", text, []string{text}},
	} {
		root := rootCommand()
		root.SilenceErrors, root.SilenceUsage = true, true
		root.SetArgs(append(strings.Fields(tc.args), "-s", s.ClientURL()))
		root.SetIn(strings.NewReader(tc.stdin))
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Errorf("%s: %v", tc.args, err)
		}
		for i, want := range tc.want {
			m, err := got.NextMsg(patience)
			if err != nil || string(m.Data) != want {
				t.Fatalf("%s: message %d is %+v, want %q (error %v)", tc.args, i+1, m, want, err)
			}
			if subject := map[string]string{"pub s.{{": "s." + want, "pub s.{n": "s.{n}"}[tc.args[:min(8, len(tc.args))]]; subject != "" && m.Subject != subject {
				t.Errorf("%s: on %s, want %s", tc.args, m.Subject, subject)
			}
		}
	}
	if n, _, _ := got.Pending(); n > 0 {
		t.Errorf("%d messages too many", n)
	}
}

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
