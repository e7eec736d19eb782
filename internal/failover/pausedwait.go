package failover

//vigil:pure

import "time"

// DefaultPausedWait is longer than most pauses, for example those of a virtual machine that is moved or saved.
const DefaultPausedWait = 5 * time.Second

// PausedWait is the wait for a server that is silent while its connection is acknowledged.
//
// A proxy or a load balancer also acknowledges data for a dead server. So the default applies only if there is no sign of
// one. A wait that the user has set applies everywhere.
type PausedWait struct {
	Length time.Duration // 0 for no wait
	IsSet  bool          // the user has asked for a wait
}

// PausedWait returns the wait on this path. configured is the user's setting: 0 is the default, and a negative value is no wait.
func (p Path) PausedWait(configured time.Duration) PausedWait {
	switch {
	case configured > 0:
		return PausedWait{Length: configured, IsSet: true}
	case configured < 0, p.HasProxy():
		return PausedWait{}
	}
	return PausedWait{Length: DefaultPausedWait}
}
