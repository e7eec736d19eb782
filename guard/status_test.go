package guard_test

import (
	"bufio"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/testenv"
)

// secondTry is a nats.InProcessConnProvider whose first attempt fails.
type secondTry struct {
	conn     net.Conn
	hasTried bool
}

func (p *secondTry) InProcessConn() (net.Conn, error) {
	if !p.hasTried {
		p.hasTried = true
		return nil, errors.New("no server yet")
	}
	return p.conn, nil
}

// The server accepts the connection, and then hangs. A health check must not pass meanwhile.
func TestDeafDuringTheFirstLogin(t *testing.T) {
	t.Parallel()
	client, server := net.Pipe()
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(&secondTry{conn: client}),
		nats.Timeout(patience), nats.RetryOnFailedConnect(true), nats.ReconnectWait(time.Millisecond),
		guard.Option(guard.Config{})))
	defer nc.Close()
	defer server.Close()
	testenv.MustGet[int](t)(io.WriteString(server, "INFO")) // returns when nats.go has read it
	if _, isDeaf := guard.Status(nc).Deaf(); !isDeaf {
		t.Errorf("the state is %v", guard.Status(nc).State)
	}
}

// nats.go keeps the socket of a refused login open until its next attempt.
func TestDeafAfterARefusedFirstLogin(t *testing.T) {
	t.Parallel()
	client, server := net.Pipe()
	delays := make(chan time.Duration, 2)
	delays <- 0
	delays <- time.Hour
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(&secondTry{conn: client}),
		nats.Timeout(patience), nats.RetryOnFailedConnect(true),
		nats.CustomReconnectDelay(func(int) time.Duration { return <-delays }),
		guard.Option(guard.Config{})))
	defer nc.Close()
	defer server.Close()
	testenv.MustGet[int](t)(io.WriteString(server, "INFO {}\r\n"))
	for lines := bufio.NewScanner(server); lines.Scan() && lines.Text() != "PING"; {
	}
	testenv.MustGet[int](t)(io.WriteString(server, "-ERR 'No'\r\n"))
	testenv.Eventually(t, "the wait for the next attempt", func() bool { return len(delays) == 0 })
	if _, isDeaf := guard.Status(nc).Deaf(); !isDeaf {
		t.Errorf("the state is %v", guard.Status(nc).State)
	}
}
