package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/client/search"
)

// loginLimit applies the time limits of a search.Attempt to a connection, from the TCP connect to the first PONG.
type loginLimit struct {
	// Fixed after construction.
	conn        *conn
	attempt     search.Attempt
	noInfoStage string // for the error of a late attempt

	afterInfo    atomic.Int64 // the longest time without progress; 0 until INFO arrives
	endKeepAlive func()       // nil while keep-alive is off; owned by check, until enforce is stopped
}

// enforce closes the connection when it exceeds a limit, or ctx ends.
func (l *loginLimit) enforce(ctx context.Context) (stop func()) {
	stopChecks := l.conn.watchProgress(ctx, l.check)
	return func() {
		stopChecks()
		if l.endKeepAlive != nil {
			l.endKeepAlive()
		}
	}
}

func (l *loginLimit) recordInfo() {
	l.conn.login.timeout = l.attempt.Answered()
	l.afterInfo.Store(int64(l.conn.login.timeout))
}

func (l *loginLimit) current() time.Duration {
	return cmp.Or(time.Duration(l.afterInfo.Load()), l.attempt.LateAfter)
}

func (l *loginLimit) check(silence time.Duration) (mayStayOpen bool) {
	// The client sends nothing while it waits, so it would not detect a restart of the host.
	if l.endKeepAlive == nil && silence >= progressInterval {
		l.endKeepAlive = keepAlive(l.conn.nc)
	}
	hasFixedTimeout, hasInfo := l.conn.core.cfg.AttemptTimeout > 0, l.afterInfo.Load() > 0
	switch {
	case hasFixedTimeout, silence < l.current():
		return true
	case hasInfo:
		return false
	}
	err := timeoutError(l.noInfoStage, l.attempt.LateAfter)
	loss := &connection.Loss{Cause: connection.CauseTimeout, Server: l.conn.server.String(), At: time.Now(), Err: err}
	return l.attempt.Late(silence, loss)
}
