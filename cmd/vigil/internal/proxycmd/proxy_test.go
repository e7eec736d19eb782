package proxycmd

import (
	"strings"
	"testing"
	"time"

	"vigil/internal/cli"
)

func TestListenAddress(t *testing.T) {
	for text, want := range map[string]string{
		"4223": "127.0.0.1:4223", " '4223'\n": "127.0.0.1:4223", "0": "127.0.0.1:0", ":4223": ":4223", "[::1]:4223": "[::1]:4223",
		"localhost:4223": "localhost:4223", "nats://u:secret@localhost:4223/": "localhost:4223", "secret@localhost:4223": "localhost:4223",
		"NATS://localhost:4223": "localhost:4223", "http://127.0.0.1:8223": "127.0.0.1:8223",
		"": "", "localhost": "", "::1": "", "65536": "", "-1": "", "u:secret": "", "tls://localhost:4223": "", "ws://secret@localhost:80": "",
	} {
		got, err := listenAddress("--listen", text)
		if got != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestNamesCannotForgeLogLines(t *testing.T) {
	if got := printable("a\nb\r\x1b[2J"); strings.ContainsAny(got, "\n\r\x1b") {
		t.Errorf("got %q", got)
	}
}

func TestExpectedNames(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "b,a,b,": "a|b", ` "a", 'b c'` + "\r\n": "a|b c", `Büro\1`: `Büro\1`, "a\nb": "error", "\xff": "error",
	} {
		names, err := expectedNames(text)
		if err != nil {
			names = []string{"error"}
		}
		if got := strings.Join(names, "|"); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestWarningsForMistypedVariables(t *testing.T) {
	for entry, want := range map[string]string{
		"VIGIL_PROXY_TLS_CA=secret":     "did you mean VIGIL_PROXY_TLSCA?",
		"VIGIL_PROXY_PAUSEDWAIT=0":      "did you mean VIGIL_PROXY_PAUSED_WAIT?",
		"VIGIL_PROXY_PAUSED-WAIT=0":     "did you mean VIGIL_PROXY_PAUSED_WAIT?",
		"VIGIL_PROXY_PASSWORD=secret":   "VIGIL_PROXY_PASSWORD is unknown",
		"VIGIL_PROXY_PORT=4223":         "VIGIL_PROXY_PORT is unknown",
		"VIGIL_PROXY_TLSCA=ca.pem":      "",
		"VIGIL_PROXY_TLS_CA=":           "",
		"VIGIL_TEST=all":                "",
		"VIGIL_PROXY_PORT=tcp://n1:1":   "",
		"VIGIL_PROXY_PORT_1_TCP_PORT=1": "",
		"VIGIL_PROXY_EU_SERVICE_PORT=1": "",
	} {
		got := strings.Join(cli.VariableWarnings(Proxy(), variablePrefix, []string{entry}), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") {
			t.Errorf("%s: got %q, want %q", entry, got, want)
		}
	}
}

func TestPausedWaitIsSetOnlyIfGiven(t *testing.T) {
	for args, want := range map[string]time.Duration{"": 0, "--paused-wait 0": -1, "--paused-wait 5s": 5 * time.Second} {
		cmd := Proxy()
		err := cmd.ParseFlags(strings.Fields(args))
		if got := pausedWaitOf(cmd); got != want || err != nil {
			t.Errorf("%q: got %v, %v; want %v", args, got, err, want)
		}
	}
}
