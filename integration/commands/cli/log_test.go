//go:build slow

package cli_test

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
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

// The lines of -D are several times as long as a pipe's buffer.
func TestBrokerWorksWhileItsLogIsNotRead(t *testing.T) {
	t.Parallel()
	b := start(t, nil, "", "broker", "-p", "-1", "-D")
	b.stdout.awaitText(t, "\n")
	url := strings.TrimSpace(b.stdout.String())
	func() {
		b.stderr.mu.Lock() // blocks the reader
		defer b.stderr.mu.Unlock()
		for range 200 {
			c := rawconn.Dial(t, url)
			c.Exchange(t, `CONNECT {"name":"`+strings.Repeat("n", 2000)+"\"}\r\nPING\r\n", "PONG")
			c.Exchange(t, "NONSENSE\r\n", "-ERR")
			c.Close()
		}
		rawconn.Dial(t, url).Exchange(t, "CONNECT {\"name\":\"last\"}\r\nPUB a 2000000\r\n", "Maximum Payload Violation")
	}()
	b.stderr.awaitText(t, "name=last")
}

func TestTestBrokerLogsAStaleClient(t *testing.T) {
	t.Parallel()
	b := start(t, nil, "", "test-broker", "--ping_interval", "300ms")
	b.stdout.awaitText(t, "\n")
	url := strings.Fields(b.stdout.String())[0]
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://")) // answers no PING
	testenv.Must(t, err)
	defer c.Close()
	_, err = c.Write([]byte("CONNECT {\"name\":\"audit\"}\r\n"))
	testenv.Must(t, err)
	b.stderr.awaitText(t, `level=WARN msg="closed a stale client`)
	b.stderr.awaitText(t, "name=audit")
}

// runTestBroker fails the test if the broker logs a warning. With TLS, each fault interrupts a handshake.
func TestTestBrokerDoesNotLogItsFaults(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{nil, {"--tls"}} {
		url, control := runTestBroker(t, args...)
		for _, fault := range []string{"crash", "kill", "reset"} {
			rawconn.Dial(t, strings.Replace(url, "tls://", "nats://", 1))
			for _, operation := range []string{fault, "restart"} {
				if status, text := ask(t, http.MethodPost, control+"/v1/"+operation, ""); status >= http.StatusBadRequest {
					t.Fatalf("%s: %d %s", operation, status, text)
				}
			}
		}
	}
}
