package guard_test

import (
	"bufio"
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/testsupport/testenv"
)

// nats.go's reader waits for a blocked write, so it reads the server's last data only after the loss. That data does not
// show that the server is alive.
func TestOldDataDoesNotResume(t *testing.T) {
	testenv.NeedAll(t) // the blocked write holds nats.go's lock, which would stop virtual time
	t.Parallel()
	for name, options := range map[string][]nats.Option{"with TCP_INFO": nil, "without": {nats.SetCustomDialer(blind{})}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
			defer l.Close()
			go func() { // The server reads nothing after the login. It ends with the test.
				c, err := l.Accept()
				if err != nil {
					return
				}
				defer c.Close()
				_, _ = io.WriteString(c, "INFO {\"server_id\":\"A\",\"max_payload\":1048576}\r\n")
				for lines := bufio.NewScanner(c); lines.Scan() && lines.Text() != "PING"; {
				}
				// The first PING makes the reader wait for nats.go's lock. The second one stays in the kernel.
				for _, line := range []string{"PONG\r\n", "PING\r\n", "PING\r\n"} {
					_, _ = io.WriteString(c, line)
					time.Sleep(500 * time.Millisecond) // no event shows that nats.go's writer or reader is blocked
				}
				<-t.Context().Done()
			}()
			nc, r := connect(t, "nats://"+l.Addr().String(), options...)
			go func() { // ends when nc is closed or its buffer is full
				for nc.Publish("flood", make([]byte, 16<<10)) == nil && r.count(connection.EventLost) == 0 {
				}
			}()
			r.await(connection.EventLost, 1)
			time.Sleep(time.Second) // the time in which a wrong EventResumed would come
			if r.count(connection.EventResumed) > 0 {
				t.Errorf("resumed, although the server has sent nothing since the loss:\n%v", r)
			}
		})
	}
}
