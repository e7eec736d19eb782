package engine

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
)

// This file has calls of the session that concern several parts of an engine.

// NewShared returns the state of a session without engines, and without a store on disk.
func NewShared(memory *store.Store, limit Space, maxPayload func() int, warn func(string, ...any), undecodable func(string, error)) Shared {
	return Shared{Memory: memory, allUsage: newBrokerUsage(limit), maxPayload: maxPayload, logWarning: warn, undecodable: undecodable}
}

// LimitDisk sets the function that reserves disk space for a message.
func (s *Shared) LimitDisk(take func(size int) bool) { s.allUsage.takeDisk = take }

// RunTimers runs the timers of the engines, and returns the time of the next one. If they have much work, it leaves
// some engines for its next call, which begins with these.
func (s *Shared) RunTimers(now time.Time) (next int64) {
	next, budget := math.MaxInt64, s.Memory.Meter().Budget(tasks.MaxTimerWork)
	for range s.engines {
		if budget.Spent() {
			return clock.Monotonic(now)
		}
		s.lastRun = (s.lastRun + 1) % len(s.engines)
		e := s.engines[s.lastRun]
		e.SetTime(now)
		next = min(next, e.runTimers())
	}
	return next
}

// StopStream stops a stream that has become unreadable, if an engine serves it.
func (s *Shared) StopStream(st *store.Stream) {
	_, name := api.SplitStoredName(st.Name())
	for _, e := range s.engines {
		if served := e.streams[name]; served != nil && served.stored == st {
			e.stopStream(served)
		}
	}
}

// HasStoppedStream reports whether an engine has an unreadable stream.
func (s *Shared) HasStoppedStream() bool {
	return slices.ContainsFunc(s.engines, func(e *Engine) bool { return len(e.unreadable) > 0 })
}

// Purge removes the streams of an account, even if it has no engine.
func (s *Shared) Purge(account string, now time.Time) {
	for _, e := range s.engines {
		if e.accountName == account {
			e.SetTime(now)
			e.transfers.endAll()
			e.removeAllStreams()
			return
		}
	}
	if disk := s.Disk; disk != nil {
		for name, stored := range disk.Streams() {
			if owner, _ := api.SplitStoredName(name); owner == account {
				disk.Remove(stored)
			}
		}
	}
}

// Attach lets the engine ask the broker about its clients.
func (e *Engine) Attach(conn service.Account, serverName string) {
	e.findListener, e.serverName = conn.Listener, serverName
	if links, ok := conn.(service.LinkFinder); ok {
		e.findLink = links.LinkTo
	}
	if owners, ok := conn.(service.OwnerFinder); ok {
		e.appendOwners = owners.AppendOwners
	}
	if sender, ok := conn.(service.ErrorSender); ok {
		e.sendError = sender.SendError
	}
	if dismisser, ok := conn.(service.Dismisser); ok {
		e.dismiss = dismisser.Dismiss
	}
}

// SetLimits sets the limits of the account, and those for all accounts.
func (e *Engine) SetLimits(account Account, limits api.Limits) {
	e.account, e.limits = account, limits
	e.limits.MaxAckPending = api.LowestLimit(e.limits.MaxAckPending, account.MaxAckPending)
}

// Start restores the streams. It returns their subscriptions and those of the API, for the broker.
func (e *Engine) Start(commit *CommitState) (subscriptions []byte) {
	e.restore(e.Disk)
	e.restore(e.Memory)
	e.subscribeAPI()
	subscriptions = e.out.Data
	e.out.Data, e.early.jobs = nil, commit
	return subscriptions
}

// Close ends the backups and restores, and completes the operations.
func (e *Engine) Close() {
	e.transfers.endAll()
	e.scheduler.Stop()
}

// Remove is called after Close if the account has lost JetStream. It deletes the streams in memory.
func (e *Engine) Remove() {
	for _, st := range e.streams {
		st.releaseSpace()
		if st.config.Storage == api.StorageMemory {
			e.Memory.Remove(st.stored)
		}
	}
	e.engines = slices.DeleteFunc(e.engines, func(other *Engine) bool { return other == e })
}

// AddStale passes on the clients that have failed.
func (e *Engine) AddStale(clients Failures) {
	for client, how := range clients {
		e.stale.add(client, how)
	}
}

// AccountName returns the name of the account.
func (e *Engine) AccountName() string { return e.accountName }

// Output returns the output that no job includes yet.
func (e *Engine) Output() *output.Buffer { return &e.out }

// IsFlushed reports whether the engine has stopped, and the broker has read all its output.
func (e *Engine) IsFlushed() bool { return e.flushed }

// IsStopped reports whether the engine begins no further operation.
func (e *Engine) IsStopped() bool { return e.scheduler.IsStopped() }

// IsFull reports whether the input must wait.
func (e *Engine) IsFull() bool { return e.scheduler.IsFull() }

// HasLongWork reports whether a task needs further steps.
func (e *Engine) HasLongWork() bool { return e.scheduler.HasLongWork() }

// BeginJob is called when a job takes the output.
func (e *Engine) BeginJob() { e.early.beginJob() }

// EndJob is called when that job is done.
func (e *Engine) EndJob() { e.early.endJob() }

// FailJob is called if its commit has failed. It returns the output that has waited for it.
func (e *Engine) FailJob() []byte { return e.early.failJob() }

// NotEnabled returns the answer to an API request from an account without JetStream, or nil for an unknown request.
func NotEnabled(subject []byte) []byte {
	for _, h := range apiHandlers {
		if strings.HasPrefix(string(subject[len(api.Prefix):]), h.verb) {
			head := api.NewHead(h.kind)
			head.Error = api.ErrNotEnabled
			text, _ := json.Marshal(head) // can always be encoded
			return text
		}
	}
	return nil
}
