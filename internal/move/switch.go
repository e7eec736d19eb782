package move

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
)

// pauseInterval is the time between two looks at the mirror while the publishers wait.
const pauseInterval = 2 * time.Millisecond

// switchSubjects takes the subjects from the origin, and gives them to the cluster's stream.
//
// If that fails, the origin gets its subjects back, but only if the cluster is certain not to take them. A request
// without an answer may still take effect, also one of an earlier run.
func (m *mover) switchSubjects(ctx context.Context) error {
	// An interrupt must not leave the subjects without a stream. The timeouts limit this step.
	ctx = context.WithoutCancel(ctx)
	earlierRun := m.phase == Switching
	m.printf("switching %s; publishers wait", strings.Join(m.config.Subjects, ", "))
	start := time.Now()
	err := m.closeOrigin(ctx)
	switch {
	case err != nil && earlierRun:
		return stillClosed(err)
	case err != nil:
		return m.reopen(ctx, err)
	}
	mirror, differed, err := m.awaitLastMessages(ctx)
	if earlierRun {
		// The earlier run sent no request if the mirror differed. But the streams also differ if that request has
		// just taken effect, and the cluster stores new messages. A purge could then remove those.
		if err != nil && !differed {
			return stillClosed(err)
		}
		if err != nil || m.needsPurge(mirror) {
			if err := m.proveMirror(ctx); err != nil {
				return stillClosed(err)
			}
		}
	}
	if err != nil {
		return m.reopen(ctx, m.explainDifference(err))
	}
	err = m.shareSequence(ctx, &mirror)
	switch {
	case temporary(err) && earlierRun:
		return stillClosed(err)
	case err != nil:
		return m.reopen(ctx, err)
	}

	subject, config := "STREAM.UPDATE."+m.name, m.config.forCluster(m.target.Config.Replicas)
	err = m.cluster.callOnce(ctx, subject, config, nil)
	if temporary(err) {
		err = m.cluster.call(ctx, subject, config, nil)
	} else if _, refused := errors.AsType[*jsapi.Error](err); refused {
		return m.undoRefusedSwitch(ctx, err)
	}
	if err != nil {
		return stillClosed(err)
	}
	m.printf("checked: the broker has %d messages up to sequence %d, the cluster %d up to %d",
		m.origin.State.Messages, m.origin.State.LastSeq, mirror.Messages, mirror.LastSeq)
	if mirror.LastSeq < m.origin.State.LastSeq {
		m.printf("warning: the messages after sequence %d were deleted, and the cluster uses their sequences again", mirror.LastSeq)
	}
	m.printf("switched in %v; the cluster stores new messages", time.Since(start).Round(time.Millisecond))
	return nil
}

// explainDifference adds the remedy to an error of awaitLastMessages.
func (m *mover) explainDifference(err error) error {
	switch {
	case errors.Is(err, errAhead):
		return fmt.Errorf("%w. Save them with 'nats stream backup' in the cluster; only then remove its stream", err)
	case errors.Is(err, ErrCounts):
		return fmt.Errorf("%w. A mirror keeps messages that are deleted or purged during the move. With max_age, the clocks of both sides must agree, too; delete the mirror in the cluster", err)
	}
	return fmt.Errorf("no switch within %v (--max-pause): %w; check the leaf connection", m.MaxPause, err)
}

// closeOrigin takes the subjects from the origin. The same request saves them in its metadata.
func (m *mover) closeOrigin(ctx context.Context) error {
	closed, err := m.config.forClosed(m.target.id())
	if err != nil {
		return err
	}
	return m.broker.call(ctx, "STREAM.UPDATE."+m.name, closed, nil)
}

// awaitLastMessages waits until the mirror equals the closed origin, and returns its state. differed reports whether
// a comparison has failed. It updates m.origin.
func (m *mover) awaitLastMessages(ctx context.Context) (_ jsapi.StreamState, differed bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, m.MaxPause)
	defer cancel()
	var difference error
	for {
		mirror, newest, err := m.readBoth(ctx)
		switch {
		case err != nil && ctx.Err() != nil && difference != nil:
			return mirror, true, difference
		case err != nil:
			return mirror, difference != nil, err
		}
		if difference = Compare(m.origin, newest, mirror); difference == nil {
			return mirror, false, nil
		}
		if err := wait.For(ctx, pauseInterval); err != nil {
			return mirror, true, difference
		}
	}
}

// readBoth returns the arguments of Compare, and updates m.origin. It reads the origin last, so that the comparison
// includes a message that the broker has stored late.
func (m *mover) readBoth(ctx context.Context) (mirror jsapi.StreamState, newest uint64, err error) {
	target, err := m.cluster.stream(ctx, m.name)
	if err != nil {
		return mirror, 0, err
	}
	origin, err := m.broker.stream(ctx, m.name)
	if err != nil {
		return mirror, 0, err
	}
	m.origin = origin
	newest, err = m.broker.newest(ctx, m.name)
	return target.State, newest, err
}

// proveMirror returns nil if no earlier request has switched the cluster's stream. STREAM.INFO can be out of date. But an
// update takes effect after the earlier ones, and fails if it would make a stream a mirror again.
func (m *mover) proveMirror(ctx context.Context) error {
	return m.cluster.call(ctx, "STREAM.UPDATE."+m.name, m.target.Config.all, nil)
}

// undoRefusedSwitch reopens the origin if the cluster's stream is still a mirror. Without an earlier request, STREAM.INFO
// only has to confirm the refusal, whose reason may prevent proveMirror, too.
func (m *mover) undoRefusedSwitch(ctx context.Context, refusal error) error {
	target, err := m.cluster.stream(ctx, m.name)
	if err == nil && m.phase == Switching {
		err = m.proveMirror(ctx)
	}
	if err != nil || target.Config.Mirror == nil {
		return stillClosed(refusal)
	}
	return m.reopen(ctx, fmt.Errorf("%w; change the stream's configuration in the broker", refusal))
}

// reopen gives the origin its subjects back after the switch has failed, and returns the error for the user.
func (m *mover) reopen(ctx context.Context, cause error) error {
	if err := m.broker.call(ctx, "STREAM.UPDATE."+m.name, m.config.all, nil); err != nil {
		return stillClosed(fmt.Errorf("%w; %w", cause, err))
	}
	m.printf("not switched; the broker stores new messages again")
	return fmt.Errorf("%w, and run the command again", cause)
}

// stillClosed returns the error for a switch that was neither finished nor undone.
func stillClosed(cause error) error {
	if isRefusal(cause) {
		cause = fmt.Errorf("%w; if that refusal stays, remove its cause, such as a limit of the account", cause)
	}
	return fmt.Errorf("%w; it may be that NO stream stores the subjects now: run the command again as soon as both sides answer", cause)
}
