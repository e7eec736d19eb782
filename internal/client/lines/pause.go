package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// pausePollInterval is how often the machine checks that a paused server is still acknowledging.
const pausePollInterval = 250 * time.Millisecond

// pause has the decisions about a stale line whose server is paused. It is zero for other lines.
type pause struct {
	// isAwaited is set during a PausedWait that the user has set. The default does not extend
	// MaxSearch, because programs rely on that close.
	isAwaited bool
	// limitsAttempts is set if the server should get one attempt at a time. It has that one in its
	// queue, and more would only add to its work.
	limitsAttempts bool
}

// pauseOf returns the decisions for a line that has been stale with loss for some time.
func pauseOf(f *Facts, own Server, loss *connection.Loss, staleFor time.Duration) pause {
	wait := f.PausedWait
	if wait.Length == 0 || !liveness.MayBePaused(loss, f.TCP) {
		return pause{}
	}
	isAwaited := wait.IsSet && staleFor < wait.Length
	// The address of a cluster may be a load balancer, where the next attempt reaches a peer.
	hasUseForPeer := !isAwaited || f.HasAlways || f.HasOnDoubt
	return pause{isAwaited: isAwaited, limitsAttempts: own.Cluster == "" || !hasUseForPeer}
}
