package messagecmd

import (
	"runtime"
	"testing"

	"vigil/subscriber"
)

func TestShellGetsTheQuotesOfACommand(t *testing.T) {
	want := "two  words\n"
	if runtime.GOOS == "windows" {
		want = `"two  words"` + "\r\n" // its echo prints the quotes
	}
	out, err := runCommand(t.Context(), `echo "two  words"`, &subscriber.Msg{}, t.Output())
	if err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
