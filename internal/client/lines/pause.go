package lines

//vigil:pure

import (
	"time"

	"vigil/internal/client/search"
)

// pausePollInterval is how often the machine checks that a paused server is still acknowledging.
const pausePollInterval = 250 * time.Millisecond

// pause has the decisions about a stale line whose server is paused. It is zero for other lines.
type pause struct {
	// isAwaited is set during a PausedWait that the user has set. The default does not extend
	// MaxSearch, because programs rely on that close.
	isAwaited bool
	// pace limits the attempts. The server has one in its queue, and more would add to its work.
	pace search.Pace
}

// Pace returns search.Host.Pace for the address of the own line.
func (m *Machine) Pace() search.Pace {
	if !m.isStale() {
		return search.NormalPace
	}
	return m.own.pause.pace
}

// pauseOf returns the decisions for a stale line whose server may be paused.
func pauseOf(f *Facts, own Server, staleFor time.Duration) pause {
	wait := f.PausedWait
	if wait.Length == 0 {
		return pause{}
	}
	p := pause{isAwaited: wait.IsSet && staleFor < wait.Length}
	// The address may be a load balancer, where only the next attempt reaches a working server.
	isSingle := own.Cluster == ""
	wantsSpare := !isSingle && (f.HasAlways || f.HasOnDoubt)
	switch {
	case p.isAwaited && !wantsSpare: // the host would not use that server yet
		p.pace = search.OneAtATime
	case isSingle: // it has no peer, but may get a successor
		p.pace = search.SlowPace
	}
	return p
}
