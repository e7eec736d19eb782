package connect

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"vigil/internal/cli"
	"vigil/internal/testenv"
)

func TestRepeatedServers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "east,west")
	testenv.Must(t, os.WriteFile(file, []byte("e,w\r\n"), 0o600))
	t.Setenv("NATS_URL", "replaced")
	t.Setenv("EAST", "'e1,e2'")
	for want, values := range map[string][]string{
		"a,b,c":         {"a,b", "c"},
		"a,b":           {"", "'a'", "", "\"b\"\r"},
		`u:p"w@a,file`:  {`u:p"w@a`, "file"},
		"e1,e2,a,e1,e2": {"env://EAST", "a", "env://EAST"},
		"abc,d":         {"data:;base64,YWJj", "d"},
		"e,w":           {"file://" + file},
		"":              {"a", "env://VIGIL_NOT_SET"},
	} {
		var f Flags
		var cmd cobra.Command
		f.Register(&cmd)
		for _, value := range values {
			testenv.Must(t, cmd.ParseFlags([]string{"-s", value}))
		}
		got, err := f.WithoutContext()
		if (err != nil) != (want == "") || err == nil && got.URL != want {
			t.Errorf("%q: got %q, %v; want %q", values, got.URL, err, want)
		}
	}
}

func TestOrderOfSources(t *testing.T) {
	file := filepath.Join(t.TempDir(), "context.json")
	testenv.Must(t, os.WriteFile(file, []byte(`{"url": "context", "tls_first": true}`), 0o600))
	t.Setenv("APP_CONTEXT", file)
	t.Setenv("APP_TLSFIRST", "no")
	for _, c := range []struct{ flag, own, nats, want string }{
		{"flag", "own", "nats", "flag"},
		{"", "own", "nats", "own"},
		{"", "", "nats", "nats"},
		{"", "", "", "context"},
	} {
		t.Setenv("APP_SERVER", c.own)
		t.Setenv("NATS_URL", c.nats)
		var f Flags
		var got Servers
		cmd := &cobra.Command{RunE: func(*cobra.Command, []string) (err error) {
			got, err = f.Servers()
			return err
		}}
		f.RegisterWithoutLogin(cmd)
		cli.AddVariables(cmd, "APP_")
		cmd.SetArgs([]string{"--server", c.flag})
		testenv.Must(t, cmd.Execute())
		if got.URLs != c.want || got.TLSFirst {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
