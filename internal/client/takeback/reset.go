package takeback

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"vigil/internal/client/sockerr"
)

const (
	// firstResetWait is half of TCP's shortest wait before a retransmission. So the reset usually reaches a server before the
	// messages in its routes do.
	firstResetWait = 100 * time.Millisecond
	// maxResetTime is how long those routes can hold messages.
	maxResetTime = 2 * time.Minute
)

// RepeatReset makes the server close the connection as soon as its network is back. Call it in a goroutine, if Take has
// returned messages. It ends with the server's first answer, with ctx, or after 2 minutes.
//
// The reset of Take is lost in a cut, and the kernel does not repeat it. The server would then send messages of queue
// groups to the dead connection, and not to other members. So RepeatReset dials from the old port. The server answers for
// the old connection, and our kernel resets that (RFC 9293, section 3.5.1).
func (l *Log) RepeatReset(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < maxResetTime; {
		attempt, cancel := context.WithTimeout(ctx, firstResetWait+time.Since(began)/20)
		isSilent := l.dialFromOldPort(attempt)
		if isSilent {
			<-attempt.Done()
		}
		cancel()
		if !isSilent {
			return
		}
	}
}

func (l *Log) dialFromOldPort(ctx context.Context) (isSilent bool) {
	nc, err := (&net.Dialer{LocalAddr: l.local}).DialContext(ctx, "tcp", l.remote.String())
	if err == nil {
		nc.Close()
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || sockerr.IsUnreachable(err)
}
