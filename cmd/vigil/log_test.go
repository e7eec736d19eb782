package main

import (
	"testing"

	"vigil/internal/testsupport/testenv/rawconn"
)

// Without any flag for the log, warnings go to standard error.
func TestBrokerLogsWarnings(t *testing.T) {
	t.Parallel()
	b := start(t, nil, "", "broker", "-p", "-1", "--max_payload", "1KB")
	b.stdout.awaitText(t, "\n")
	printed := b.stdout.String()
	c := rawconn.Dial(t, printed[:len(printed)-1])
	c.Exchange(t, "CONNECT {\"name\":\"audit\"}\r\nPUB a 2000\r\n", "Maximum Payload Violation")
	b.stderr.awaitText(t, `level=WARN msg="closed a client above a limit"`)
	b.stderr.awaitText(t, "name=audit")
	if b.stdout.String() != printed {
		t.Errorf("standard output has %q, want only the URL", b.stdout)
	}
}
