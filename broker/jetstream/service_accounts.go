package jetstream

import (
	"errors"
	"time"

	"vigil/broker"
)

// SetAccounts replaces the accounts of streams, a result of [New] or [NewFor]. It may be called
// concurrently, while the broker runs. The streams of other accounts are not interrupted.
//
//   - New limits apply to further requests and messages. Existing streams, consumers and messages stay.
//   - If an account is no longer in the list, its streams stop. Those in memory are deleted. Those on disk
//     stay there, and continue when the account is in the list again.
//   - If a stored stream of a new account cannot be read, the error is logged, and only this stream is stopped.
//
// SetAccounts returns when the change is in effect. If the store has failed, it returns earlier, and the
// change takes effect when the store is open again. After an error, nothing has changed.
func SetAccounts(streams broker.Participant, accounts []Account) error {
	s, ok := streams.(*streamService)
	if !ok {
		return errors.New("jetstream: set accounts: the participant is not from New or NewFor")
	}
	if err := checkAccounts(accounts); err != nil {
		return err
	}
	s.accounts.setConfigured(accounts, s.awaitAccounts)
	return nil
}

// ServeAccount starts the streams of an account of the broker's login, or changes their limits. It stops
// them if l is nil.
func (s *streamService) ServeAccount(name string, l *broker.StreamLimits) {
	var account *Account
	if l != nil {
		account = &Account{Name: name, MaxDisk: l.MaxDisk, MaxMemory: l.MaxMemory, MaxStreams: l.MaxStreams, MaxConsumers: l.MaxConsumers,
			MaxStreamDisk: l.MaxStreamDisk, MaxStreamMemory: l.MaxStreamMemory, MaxBytesRequired: l.MaxBytesRequired, MaxAckPending: l.MaxAckPending, tier: l.Tier}
	}
	s.accounts.setFound(name, account, s.awaitAccounts)
}

// UnservedAccounts returns the accounts that had stored streams at the start, but no JetStream.
func (s *streamService) UnservedAccounts() []string { return s.accounts.unserved }

// changeTimeout limits how long awaitAccounts waits. A change needs a few commits, and the disk may hang.
const changeTimeout = 30 * time.Second

// awaitAccounts wakes the session, and waits until it serves a new set of accounts.
func (s *streamService) awaitAccounts(set *accountSet) {
	s.wake()
	if !s.served.Load() || s.broken.Load() {
		return
	}
	select {
	case <-set.served:
	case <-s.stop:
	case <-time.After(changeTimeout):
		s.log.Warn("the change of accounts with streams is not in effect yet", "waited", changeTimeout)
	}
}
