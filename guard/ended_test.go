package guard

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/transport"
	"vigil/heartbeat"
)

// The watcher's last check may happen after the program has closed the connection.
func TestClosedStaysClosed(t *testing.T) {
	g := &guard{inUse: new(transport.Conn)}
	g.current.State = connection.StateClosed
	transportOwner{g}.OnState(g.inUse, heartbeat.StateAlive, time.Now())
	if g.current.State != connection.StateClosed {
		t.Errorf("closed, and then %v", g.current.State)
	}
}

// nats.go keeps the last error of a refused login. If it continues to reconnect after that, and the connection is
// closed later, the program has closed it.
func TestWhyEnded(t *testing.T) {
	refused := fmt.Errorf("connect: %w", nats.ErrAuthorization)
	away, here := connection.Status{State: connection.StateReconnecting}, connection.Status{State: connection.StateConnected}
	if err := (closure{lastError: refused, status: away}).reason(time.Now()); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("given up since the login was refused: %v", err)
	}
	if err := (closure{lastError: errors.New("nats: Authorization Violation"), status: away}).reason(time.Now()); err == nil || !strings.Contains(err.Error(), "refuses the login") {
		t.Errorf("given up since the login was refused while reconnecting: %v", err)
	}
	if err := (closure{lastError: refused, status: away, ignoresAuthErrors: true}).reason(time.Now()); err != nil {
		t.Errorf("closed by the program: %v", err)
	}
	for _, survived := range []error{nil, nats.ErrSlowConsumer, nats.ErrMaxSubscriptionsExceeded,
		fmt.Errorf("%w: %s", nats.ErrPermissionViolation, `Permissions Violation for Publish to "orders"`)} {
		if err := (closure{lastError: survived, status: here}).reason(time.Now()); err != nil {
			t.Errorf("closed by the program some time after %v: %v", survived, err)
		}
	}
}
