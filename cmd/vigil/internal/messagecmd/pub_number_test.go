package messagecmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"vigil/internal/testenv"
	"vigil/publisher"
)

func TestNumberInDataIsOnlyReplacedOnRequest(t *testing.T) {
	for flags, want := range map[string]string{
		"":            "x^{n} 1",
		"--count 1":   "x^1 1",
		"--count 0":   "x^1 1",
		"--templates": "x^1 1",
	} {
		var f sourceFlags
		cmd := new(cobra.Command)
		f.register(cmd, "publish")
		testenv.Must(t, cmd.ParseFlags(strings.Fields(flags)))
		next, err := f.source(cmd, input{}, "s.{n}", []string{"x^{n} {{Count}}"})
		testenv.Must(t, err)
		var m publisher.Msg
		testenv.Must(t, next(&m))
		f.fill(&m)
		if m.Subject != "s.1" || string(m.Data) != want {
			t.Errorf("flags %q: %q on %s, want %q on s.1", flags, m.Data, m.Subject, want)
		}
	}
}
