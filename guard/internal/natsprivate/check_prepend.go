package natsprivate

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/nats-io/nats.go"
)

// prependRehearsal gives nats.go one fakeServer after the other. nats.go's lock guards it.
type prependRehearsal struct {
	*fakeServer
	next    *fakeServer
	flushes *Flushes // nil during the first login
}

func (r *prependRehearsal) InProcessConn() (net.Conn, error) {
	if r.flushes == nil {
		return r.fakeServer, nil
	}
	return prependingServer{r.next, r.flushes}, nil
}

// prependingServer writes the reconnect buffer at the end of the login, as a transport does.
type prependingServer struct {
	*fakeServer
	flushes *Flushes
}

func (s prependingServer) SetDeadline(t time.Time) error {
	if t.IsZero() {
		s.flushes.PrependLocked([]byte("PUB old 0\r\n\r\n"))
	}
	return nil
}

// rehearsePrepend expects a prepended message before one that was published during the reconnect.
func rehearsePrepend() error {
	r := &prependRehearsal{fakeServer: newFakeServer(), next: newFakeServer()}
	publish := func(int) time.Duration {
		_ = r.nc.Publish("new", nil)
		return 0
	}
	nc, err := nats.Connect("", nats.InProcessServer(r), nats.CustomReconnectDelay(publish))
	if err != nil {
		return fmt.Errorf("it cannot connect in memory: %w", err)
	}
	defer nc.Close()
	r.nc = nc
	r.flushes = FlushesOf(nc)
	_ = r.Close()
	// The PING shows that the Flush of the reconnect has taken its timer from nats.go's pool.
	if !r.next.awaitText("PUB old 0\r\n\r\nPUB new 0\r\n\r\nPING\r\n") {
		return errors.New("a reconnect does not send the guard's messages first")
	}
	return nil
}
