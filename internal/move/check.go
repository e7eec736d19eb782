package move

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/base/wait"
	"vigil/publisher"
)

// check returns an error if the stream cannot be moved, and warns of its copies in the cluster. It changes nothing.
func (m *mover) check(ctx context.Context) error {
	if err := m.read(ctx); err != nil {
		return err
	}
	if m.phase >= Switching {
		return m.checkLogins(ctx)
	}
	if err := CheckMovable(&m.config); err != nil {
		return err
	}
	if err := m.planned.takeSpace(m.origin, m.target, m.Replicas); err != nil {
		return err
	}
	others, err := m.cluster.list(ctx, "STREAM.LIST")
	if err != nil {
		return err
	}
	if err := checkSubjects(&m.config, others.Streams); err != nil {
		return err
	}
	for _, name := range copiesOf(m.name, domainAPI(m.domain), others.Streams) {
		m.printf("warning: the cluster's stream %s copies this one from the broker, and gets no new messages after the move; "+
			"then make it copy the cluster's %s", name, m.name)
	}
	return m.checkLeaf(ctx)
}

// checkLogins returns an error if a move seems begun or finished only because a login leads to the wrong account.
func (m *mover) checkLogins(ctx context.Context) error {
	if m.origin != nil && m.target.isTargetOf(m.origin) {
		return nil
	}
	err := m.checkLeaf(ctx)
	if m.target.isMarked() && !errors.Is(err, errOtherAccount) { // the mark needs no leaf connection
		return nil
	}
	return err
}

var errOtherAccount = errors.New("the cluster reaches another broker or account")

// checkLeaf returns an error unless the cluster sees the same over the leaf connection as the broker's login: the origin, or no stream.
func (m *mover) checkLeaf(ctx context.Context) error {
	const remedy = "The remote in the broker's leafnodes must connect the account of the stream with the account of the login for --to"
	for start := time.Now(); ; {
		seen, err := m.overLeaf().findStream(ctx, m.name)
		switch {
		case errors.Is(err, publisher.ErrNoResponders) && time.Since(start) < min(leafWait, m.Timeout):
			if err := wait.For(ctx, retryInterval); err != nil {
				return err
			}
		case errors.Is(err, publisher.ErrNoResponders), temporary(err):
			return fmt.Errorf("the cluster does not reach the broker's domain %s; see the broker's log for the state of its leaf connection. %s, and allow $JS.>", m.domain, remedy)
		case err != nil:
			return err
		case seen == nil && m.origin == nil:
			return nil
		case seen == nil || m.origin == nil || seen.id() != m.origin.id():
			return fmt.Errorf("%w in the domain %s; check both logins. %s, and no other leaf node may have this domain", errOtherAccount, m.domain, remedy)
		default:
			return nil
		}
	}
}

// checkUpdate returns an error if the cluster's login may not send the request of the switch.
func (m *mover) checkUpdate(ctx context.Context) error {
	return m.cluster.checkPermitted(ctx, "STREAM.UPDATE."+m.name)
}

// checkSpace returns an error if the cluster's account has no space for the rest of the stream at present.
func (m *mover) checkSpace(ctx context.Context) error {
	account, err := m.cluster.account(ctx)
	if err != nil {
		return err
	}
	return account.takeSpace(m.origin, m.target, m.Replicas)
}

// checkSwitch looks for reasons not to close the origin. The stream may have grown, or become empty, during the copy.
func (m *mover) checkSwitch(ctx context.Context) error {
	if err := m.read(ctx); err != nil {
		return err
	}
	if m.phase != Copying {
		return errors.New("another program has changed one of the two streams; run the command again")
	}
	if err := CheckMovable(&m.config); err != nil { // a program may have updated the stream
		return err
	}
	if err := m.checkPurge(ctx); err != nil {
		return fmt.Errorf("not switched: %w, and run the command again", err)
	}
	return m.checkSpace(ctx)
}

// checkSwitched returns an error if the cluster has lost sequences since an earlier run has switched the stream.
func (m *mover) checkSwitched(ctx context.Context) (err error) {
	newest := m.origin.newest()
	if !m.origin.Config.Sealed {
		if newest, err = m.broker.newest(ctx, m.name); err != nil {
			return err
		}
	}
	state := m.target.State
	// A mirror keeps the times of the messages, so a later one shows that the cluster has used a sequence again.
	latest := moment.Max(m.origin.State.FirstTime, m.origin.State.LastTime) // the broker's clock may have been set back
	hasOthers := state.Messages > 0 && state.FirstSeq <= newest && state.FirstTime.After(latest)
	if state.LastSeq < newest || hasOthers {
		return fmt.Errorf("the cluster's stream lacks messages up to sequence %d; keep the broker's copy, check the cluster's /healthz, and run the command again. "+
			"If the cluster has lost them: %s", newest, mergeAdvice)
	}
	return nil
}
