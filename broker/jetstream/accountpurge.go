package jetstream

import (
	"maps"
	"slices"
	"strings"
	"time"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
)

// A user of the system account can delete all streams of an account, with a request to purgeVerb and
// the account's name. The system account has no engine, so the service answers.
const purgeVerb = "ACCOUNT.PURGE."

// maxPurges is the capacity of streamService.purges.
const maxPurges = 64

// startPurge passes the request to the session, and returns the answer. It must not block, so the
// answer only confirms that the purge was initiated.
func (s *streamService) startPurge(account string) []byte {
	answer := struct {
		api.Head
		Initiated bool `json:"initiated,omitempty"`
	}{Head: api.NewHead("account_purge")}
	switch {
	case strings.Contains(account, "."):
		answer.Error = api.ErrBadRequest
	case strings.ContainsAny(account, `/\`):
		answer.Error = api.Errorf(500, 10051, "account name can not contain path separators")
	case s.broken.Load():
		answer.Error = api.ErrUnavailable
	default:
		select {
		case s.purges <- account:
			answer.Initiated = true
		default:
			answer.Error = api.ErrUnavailable
		}
	}
	return api.Encode(answer)
}

// purgeAccount removes the streams of an account, even if the account no longer has JetStream.
func (s *session) purgeAccount(account string) {
	if s.dir != nil && s.shared.disk == nil {
		s.service.log.Error("cannot purge an account: the store of the streams has failed", "account", account)
		return
	}
	s.service.log.Info("deleting all streams of an account, as the system account has requested", "account", account)
	for _, e := range s.shared.engines {
		if e.accountName == account {
			e.setTime(time.Now())
			e.endTransfers()
			e.removeAllStreams()
			return
		}
	}
	if disk := s.shared.disk; disk != nil {
		for name, stored := range disk.Streams() {
			if owner, _ := splitStoredName(name); owner == account {
				disk.Remove(stored)
			}
		}
	}
}

// removeWork is the work to remove a stream without consumers.
const removeWork = 40

// removeAllStreams removes each stream after the operations that it already has.
func (e *engine) removeAllStreams() {
	for _, name := range slices.AppendSeq(slices.Sorted(maps.Keys(e.streams)), maps.Keys(e.unreadable)) {
		e.scheduler.QueueOf(name).Wait(tasks.Task{Step: tasks.Once(func() {
			e.meter.Add(removeWork)
			if s := e.streams[name]; s != nil {
				e.removeStream(s)
			} else if e.suspended[name] != nil {
				e.warn("cannot remove a stream of a purged account, because the store has failed: repeat the purge", "account", e.accountName, "stream", name)
			} else if e.unreadable[name] != nil {
				e.warn("cannot remove a stream of a purged account, because its data cannot be read: repeat the purge after a restart", "account", e.accountName, "stream", name)
			}
		})})
	}
}
