package liveness

//vigil:pure

import "time"

// routeLag follows the silences of a server. A server that was cut off from us may have been cut off from its cluster, too.
// It then answers PINGs while older messages still wait in its routes: TCP may send them again only after as much time as
// the silence has lasted. A silence that begins in that time continues the earlier one, since TCP's waits continue to grow.
type routeLag struct {
	since    time.Time // messages from this time on may still wait in a route; zero if there was no recent silence
	until    time.Time // when the routes have caught up; zero until the first PONG after the silence
	answered time.Time // when the last answered PING was sent
}

// addSilence is called while the server is suspect or stale. heard is when data last arrived.
func (r *routeLag) addSilence(heard time.Time) {
	r.until = time.Time{}
	switch {
	case !r.since.IsZero():
	case r.answered.IsZero():
		r.since = heard
	default:
		r.since = r.answered
	}
}

func (r *routeLag) addAnswer(a Answer) {
	r.answered = a.Sent
	switch {
	case r.since.IsZero():
	case r.until.IsZero():
		r.until = a.At.Add(min(a.At.Sub(r.since), silentMemory) + routeRecovery)
	case a.Sent.After(r.until):
		r.since = time.Time{}
	case a.Sent.Sub(r.since) > silentMemory: // so frequent silences do not widen a window without limit
		r.since = a.Sent.Add(-silentMemory)
	}
}
