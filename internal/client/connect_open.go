package client

import (
	"context"
	"net"
	"sync"
	"time"

	"vigil/internal/errno"
)

const (
	// dialAgain is the time without an answer after which another dial is started in parallel. The kernel sends a lost
	// SYN again after 1 s, and then after another 2 s. With a single dial, the client would connect up to 2 s too late
	// to a host that has just become reachable again.
	dialAgain = 250 * time.Millisecond
	// maxDials is the maximum number of parallel dials. The kernel repeats the SYN of each dial after 1 s. So four
	// dials together send a SYN every 250 ms during the 2 s of DefaultAttemptTimeout.
	maxDials = 4
)

// open opens the network connection. While the host does not answer at all, not even with a refusal, open starts
// another dial every dialAgain. It returns the first answer, and cancels the other dials. ctx limits all of them.
func (d *dialer) open(ctx context.Context, address string, sockets *dialSockets) (net.Conn, error) {
	type answer struct {
		nc  net.Conn
		err error
	}
	answers := make(chan answer, maxDials) // room for all, so that no dial blocks
	var dials sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		dials.Wait()
		close(answers)
		for late := range answers {
			if late.err == nil {
				late.nc.Close() // not needed; nothing was sent on it
			}
		}
	}()
	timer := time.NewTicker(dialAgain)
	defer timer.Stop()
	for running := 0; ; {
		if running < maxDials && !sockets.isAnyConnected() { // in a busy program, a dial returns late
			running++
			// Owned by this call, which waits for it. Ends when its dial has ended, at the latest when
			// ctx is done.
			dials.Go(func() {
				nc, err := d.connect(ctx, address, sockets)
				answers <- answer{nc, err}
			})
		}
		select {
		case first := <-answers:
			if !unreachable(first.err) || ctx.Err() != nil {
				return first.nc, first.err
			}
			running--
			select { // dial again at the next tick
			case <-timer.C:
			case <-ctx.Done():
				return nil, first.err
			}
		case <-timer.C:
		}
	}
}

// unreachable reports whether err means that our kernel or a router cannot reach the host at the moment. The host
// itself has not answered.
func unreachable(err error) bool { return errno.IsUnreachable(err) }
