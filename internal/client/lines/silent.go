package lines

//vigil:pure

import (
	"slices"
	"time"

	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// A server that was silent may have been cut off from its cluster. It then answers clients before
// its routes work again. Until then, it lacks the messages of all other servers, and they lack its
// messages. Afterwards its routes bring old messages, which the program may have got already.

// maxRouteWait is half of nats-server's default lame_duck_grace_period. The other half is for a
// move to another server.
const maxRouteWait = 5 * time.Second

// recordSilentOwn is called when the own line is lost.
func (m *Machine) recordSilentOwn() {
	if m.outage.loss.Cause.Stale() {
		m.silent.Add(m.facts.Lines[merge.Own].Server.ID, m.outage.from)
	}
}

// recordSilentSpare is called before the spare line is closed.
func (m *Machine) recordSilentSpare() {
	spare := m.facts.Lines[merge.Spare]
	owesPong := !spare.Doubt.Asked.IsZero()
	if spare.HasFailed && owesPong {
		m.silent.Add(spare.Server.ID, moment.Max(spare.Answered, m.spare.since))
	}
}

// awaitsRoutes reports whether a move in lame duck mode keeps a spare line that lacks messages.
// They probably come from a third server that was silent, and a search could lead to just that
// server.
func (m *Machine) awaitsRoutes() bool {
	own := m.facts.Lines[merge.Own].Server
	if !own.InLameDuck || m.facts.IsPublishingPaused {
		return false
	}
	silent := m.silent.Except(own.ID, m.now)
	isSpareSilent := slices.Contains(silent, m.facts.Lines[merge.Spare].Server.ID)
	isThirdSilent := len(silent) > 0 && !isSpareSilent
	return isThirdSilent && m.now.Sub(m.own.lameDuckSince) < maxRouteWait
}
