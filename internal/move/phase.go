package move

//vigil:pure

import (
	"errors"
	"fmt"
	"slices"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/subject"
)

// Phase is how far the move of a stream has come.
type Phase int

// The phases, in their order.
const (
	NotStarted Phase = iota // the cluster has no such stream
	Copying                 // the cluster has a mirror, and the origin has its subjects
	Switching               // no stream has the subjects
	Switched                // the cluster's stream has the subjects
	Done                    // the origin is sealed or deleted; only consumers may be left to move
)

// PhaseOf returns the phase of a move. origin is the stream in the broker, and target the one in the cluster; nil
// means no stream. It returns an error if the streams are in no phase of a move. Unless target.isTargetOf(origin), the
// caller must check that the leaf connection joins the two accounts.
func PhaseOf(origin, target *Stream) (Phase, error) {
	isOwn := origin != nil && target != nil && target.isTargetOf(origin)
	switch {
	case origin == nil && target != nil && target.Config.Mirror == nil:
		return Done, nil
	case origin == nil && target != nil && target.isMarked():
		return 0, errors.New("the broker has no such stream, so the cluster's mirror may be its only copy; check --server and its login. " +
			"If the broker has lost the stream, edit the one in the cluster: remove its mirror, and give it the subjects")
	case origin == nil:
		return 0, errors.New("the broker has no such stream; 'nats stream ls --all' lists the streams. The stream of a key-value bucket is KV_BUCKET, that of an object store OBJ_BUCKET")
	case origin.closed() && origin.Config.Sealed && !isOwn:
		return 0, errors.New("the stream was moved earlier, but this cluster and account do not have it; check --to and its login")
	case origin.closed() && origin.Config.Sealed:
		return Done, nil
	case origin.closed() && !isOwn:
		// The stream may have been switched to another cluster or account, so the origin must stay closed.
		return 0, fmt.Errorf("a move has taken the stream's subjects, but this cluster and account do not have the stream; check --to and its login. "+
			"If you have deleted it there, restore the stream's configuration in the broker from its metadata %s", configKey)
	case target == nil:
		return NotStarted, nil
	case !isOwn && target.isMarked() && target.Config.Mirror != nil:
		return 0, errors.New("the cluster has the mirror of another stream with this name, which may be its only copy; check both logins. " +
			"If the broker's stream was created again, save that mirror with 'nats stream backup', only then remove it, and run the command again")
	case !isOwn:
		return 0, errors.New("the cluster has another stream with this name, which may have the only copy of its messages; move to another account. " +
			"If it comes from an earlier move: " + mergeAdvice)
	case target.Config.Mirror != nil && origin.closed():
		return Switching, nil
	case target.Config.Mirror != nil:
		return Copying, nil
	case origin.closed():
		return Switched, nil
	}
	return 0, errBothStore
}

var errBothStore = errors.New("the stream was switched to the cluster, but the broker stores its messages, too; " + mergeAdvice)

const mergeAdvice = "stop the programs that use the stream in the broker, copy the messages and consumers that only the broker has to the cluster, " +
	"and only then delete the stream in the broker"

// CheckMovable returns an error if a stream with this configuration cannot be moved while it is written to.
func CheckMovable(c *Config) error {
	const backup = "stop its clients, and use 'nats stream backup' and 'nats stream restore'"
	switch {
	case c.Retention == jsapi.WorkQueue:
		return errors.New("a work queue cannot be moved, because its mirror would consume the messages; " + backup)
	case c.Retention == jsapi.Interest:
		return errors.New("a stream with the retention interest cannot be moved, because its mirror would drop the messages; " +
			"change the retention to limits, move the stream, and change it back in the cluster")
	case c.Mirror != nil || len(c.Sources) > 0:
		return errors.New("a stream with a mirror or sources cannot be moved; move the streams that it copies, and create it again in the cluster")
	case c.Counters:
		return errors.New("a stream with allow_msg_counter cannot be moved, because a mirror cannot get this setting; " + backup)
	case c.Schedules:
		return errors.New("a stream with allow_msg_schedules cannot be moved, because both sides would run its schedules; " + backup)
	case c.Sealed:
		return errors.New("a sealed stream cannot be moved; use 'nats stream backup' and 'nats stream restore'")
	case c.NoAck:
		return errors.New("a stream with no_ack cannot be moved, because its publishers cannot detect the pause; " + backup)
	}
	return nil
}

// checkSubjects returns an error if another stream of the cluster has subjects of c. The cluster itself would refuse
// them only at the switch, while the publishers wait.
func checkSubjects(c *Config, cluster []Stream) error {
	for _, other := range cluster {
		for _, theirs := range other.Config.Subjects {
			if slices.ContainsFunc(c.Subjects, func(ours string) bool { return subject.Overlap(ours, theirs) }) {
				return fmt.Errorf("the cluster's stream %s stores %s already; change its subjects", other.Config.Name, theirs)
			}
		}
	}
	return nil
}

// copiesOf returns the names of the streams that mirror or source the named one. prefix is the API through which
// they reach it, or "" if they are in its domain. The mirror of a move has the same name, and is left out.
func copiesOf(name, prefix string, streams []Stream) (names []string) {
	copies := func(s jsapi.Source) bool {
		if s.External == nil {
			return s.Name == name && prefix == ""
		}
		return s.Name == name && prefix == s.External.API
	}
	for _, s := range streams {
		if s.Config.Name == name {
			continue
		}
		if c := s.Config; c.Mirror != nil && copies(*c.Mirror) || slices.ContainsFunc(c.Sources, copies) {
			names = append(names, c.Name)
		}
	}
	return names
}
