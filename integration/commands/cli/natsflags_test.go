//go:build slow

package cli_test

import (
	"strings"
	"testing"
	"vigil/internal/testenv/rawconn"
)

// The flags for a login work as in nats-server.
func TestLoginFlags(t *testing.T) {
	for _, tc := range []struct{ flags, allowed, refused string }{
		{"--user ann --pass secret", `"user":"ann","pass":"secret"`, `"user":"ann","pass":"x"`},
		{"--auth secret", `"auth_token":"secret"`, `"user":"ann"`},
	} {
		r := runBroker(t, append([]string{"-p", "-1"}, strings.Fields(tc.flags)...)...)
		rawconn.Dial(t, r.url).Exchange(t, "CONNECT {"+tc.refused+"}\r\n", "Authorization Violation")
		rawconn.Dial(t, r.url).Exchange(t, "CONNECT {"+tc.allowed+"}\r\nPING\r\n", "PONG")
		if strings.Contains(r.errors.String(), "secret") {
			t.Errorf("the secret was printed: %s", r.errors.String())
		}
	}
}
