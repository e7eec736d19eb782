package messagecmd

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// rootCommand returns the program with only the commands of this package.
func rootCommand() *cobra.Command {
	root := &cobra.Command{Use: "vigil"}
	root.AddCommand(Pub(), Req())
	return root
}

// Piped input is one message, unchanged. With -, or --send-on newline, each line is a message.
func TestPipedInput(t *testing.T) {
	t.Parallel()
	s := brokertest.Start(t)
	nc, err := nats.Connect(s.URL(), nats.Timeout(testenv.Patience))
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
		{"pub s.x", markUTF8 + text, []string{markUTF8 + text}},
		{"pub s.x", markUTF16LE + "a\x00", []string{markUTF16LE + "a\x00"}},
		{"pub s.x -", markUTF16LE + "a\x00", []string{"a"}},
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
		root.SetArgs(append(strings.Fields(tc.args), "-s", s.URL()))
		root.SetIn(strings.NewReader(tc.stdin))
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Errorf("%s: %v", tc.args, err)
		}
		for i, want := range tc.want {
			m, err := got.NextMsg(testenv.Patience)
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
