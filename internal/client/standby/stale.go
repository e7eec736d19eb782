package standby

import (
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

const (
	// MaxSearch is how long a stale connection is kept if no server answers. With the default heartbeat, it is
	// closed within 10 s of the server's last byte. The client then calls the program's handlers, and buffers
	// published messages.
	MaxSearch = 8 * time.Second
	// DefaultPausedWait is how long to wait for a paused server while another one answers.
	DefaultPausedWait = 5 * time.Second
	// checkInterval is how often a stale connection is checked.
	checkInterval = 10 * time.Millisecond
)

// Stale is a connection that a liveness.Watcher has found stale.
type Stale struct {
	Socket     *liveness.Socket
	Server     liveness.ServerID
	Loss       *connection.Loss
	PausedWait time.Duration   // see liveness.Replacement.MaxPause
	Ended      <-chan struct{} // closed when the connection has ended
	Search     Search

	// OnCandidate gets each server that answers, and must close its connection or use it. It gets nil when that answer
	// is too old, or not needed any more.
	OnCandidate func(*Candidate)
	// OnCheck, if set, is called at each check at which the connection is still stale. If it returns false, the search
	// ends, and Await only waits for data or for the end of the connection.
	OnCheck func(tcp connection.TCPEvidence) (mayReplace bool)
	// MustKeep, if set, reports whether to keep the connection, and to continue the search, after MaxSearch.
	// Search.Try then needs a timeout of its own.
	MustKeep func(now time.Time) bool
}

// Await keeps the connection open while it searches for a server that answers. It returns true when data arrives on the
// connection again. If it returns false, close the connection: it has ended, another server must replace it, or no
// server has answered for MaxSearch.
func (s *Stale) Await() (alive bool) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// r decides when to close the connection after another server has answered.
	r := liveness.Replacement{Old: s.Server, Cause: s.Loss.Cause, SilentSince: s.Loss.Evidence.LastHeard, MaxPause: s.PausedWait}
	searchResult, searchSince := s.Search.Start(ctx), time.Now() // the channel is set to nil when a server has answered
	var next *Candidate                                          // nil before an answer, or if the answer is too old
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.Ended:
			return false
		case next = <-searchResult:
			searchResult, r.New = nil, next.ID
			s.OnCandidate(next)
			if r.Answered.IsZero() {
				r.Answered = next.Answered
			}
		case <-tick.C:
		}
		now := time.Now()
		if next != nil && !next.IsFresh(now) {
			next = nil
			s.OnCandidate(nil)
		}
		tcp := liveness.TCPInfo(s.Socket.Conn, s.Socket.Activity)
		if IsAlive(s.Socket.Activity, s.Loss, tcp, now) {
			s.OnCandidate(nil)
			return true
		}
		due := !r.Answered.IsZero() && r.Due(now, tcp) // it is time to change to the other server
		mayReplace := s.OnCheck == nil || s.OnCheck(tcp)
		searching := searchResult != nil
		isSearchOver := searching && now.Sub(searchSince) > MaxSearch && (s.MustKeep == nil || !s.MustKeep(now))
		switch {
		case !mayReplace:
			cancel()
		case due && next != nil, isSearchOver:
			if !s.hasNewData() {
				return false
			}
		case due && !searching: // next is nil, because the server answered too long ago: search again
			searchResult, searchSince = s.Search.Start(ctx), now
		}
	}
}

// maxReadDelay is how long data that the kernel has received keeps a stale connection open before it is read. The reader
// may wait for a blocked write, which only closing the connection ends.
const maxReadDelay = time.Second

// hasNewData is the last check before the connection is closed. It also counts data that is not read yet.
func (s *Stale) hasNewData() bool {
	tcp, now := liveness.TCPInfo(s.Socket.Conn, s.Socket.Activity), time.Now()
	hasArrived := tcp.Known && tcp.SinceData < min(now.Sub(s.Loss.At)+arrivalTolerance, maxReadDelay)
	return hasArrived && s.Loss.Cause != connection.CauseUnheard || IsAlive(s.Socket.Activity, s.Loss, tcp, now)
}

// arrivalTolerance is more than the possible error of connection.TCPEvidence.SinceData: the kernel's clock has
// ticks of 10 ms.
const arrivalTolerance = 50 * time.Millisecond

// IsAlive reports whether a stale connection works again, because a byte has arrived. With CauseUnheard, only the
// direction to the server is cut, and bytes arrive all the time. Such a connection works again when the server's
// kernel acknowledges more data than before the loss.
func IsAlive(a *liveness.Activity, loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	if loss.Cause == connection.CauseUnheard {
		return tcp.Acked > loss.TCP.Acked
	}
	// LastHeard is the time of the last read, and a recent read can return data that arrived before the loss.
	// So also check that the kernel's last data is more recent than the loss.
	arrived := !tcp.Known || tcp.SinceData < now.Sub(loss.At)+arrivalTolerance
	return arrived && a.LastHeard().After(loss.Evidence.LastHeard)
}
