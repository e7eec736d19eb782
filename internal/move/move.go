package move

import (
	"context"
	"fmt"
	"strings"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
)

// Options are the settings of Run. All fields except Address and OnProgress must be set.
type Options struct {
	Broker, Cluster Requester
	// Address is that of a server of the cluster, without a login. The broker shows it to programs that read a moved stream.
	Address string
	// Replicas is the number of replicas of a new stream in the cluster.
	Replicas int
	// Timeout is how long a server may not answer, or the mirror may make no progress.
	Timeout time.Duration
	// MaxPause is how long the publishers may wait for the mirror. After it, the origin gets its subjects back.
	MaxPause time.Duration
	// AckWait is how long the clients of a stream's consumers have to ack the messages that they have received.
	AckWait time.Duration
	// Print is called with a line for each step.
	Print func(stream, line string)
	// OnProgress is called several times a second while the mirror copies. The next call of Print ends that step, or
	// interrupts it.
	OnProgress func(Progress)
}

// leafWait is how long a move waits for the leaf connection. The broker may have just started.
const leafWait = 3 * time.Second

// Run moves the named streams, one after the other. It checks all of them before it changes the first. After an error,
// call it again to continue. Only one Run at a time may move a stream.
func Run(ctx context.Context, o Options, streams []string) error {
	base := mover{
		Options: o,
		broker:  api{conn: o.Broker, name: "the broker", prefix: jsapi.Prefix, timeout: o.Timeout},
		cluster: api{conn: o.Cluster, name: "the cluster", prefix: jsapi.Prefix, timeout: o.Timeout},
	}
	brokerAccount, err := base.broker.account(ctx)
	if err != nil {
		return err
	}
	clusterAccount, err := base.cluster.account(ctx)
	if err != nil {
		return err
	}
	if err := CheckAccounts(brokerAccount, clusterAccount); err != nil {
		return err
	}
	base.domain, base.clusterDomain = brokerAccount.Domain, clusterAccount.Domain
	base.planned = &clusterAccount
	for _, step := range []func(*mover, context.Context) error{(*mover).check, (*mover).move} {
		for _, name := range streams {
			m := base
			m.name, m.reserved = name, map[string]string{}
			if err := step(&m, ctx); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

// mover moves one stream.
type mover struct {
	Options
	broker, cluster api
	domain          string // the broker's
	clusterDomain   string
	planned         *Account // the cluster's, with the bytes of all streams that were checked
	name            string   // the stream's
	// reserved has the configurations of the consumers for which this run has made reservations, by name.
	reserved map[string]string

	// Set by read.
	origin, target *Stream // nil if the stream does not exist
	phase          Phase
	config         Config // of the origin before the move
}

func (m *mover) printf(format string, args ...any) { m.Print(m.name, fmt.Sprintf(format, args...)) }

// read finds out how far the move has come.
func (m *mover) read(ctx context.Context) (err error) {
	if m.origin, err = m.broker.findStream(ctx, m.name); err != nil {
		return err
	}
	if m.target, err = m.cluster.findStream(ctx, m.name); err != nil {
		return err
	}
	if m.phase, err = PhaseOf(m.origin, m.target); err != nil || m.phase == Done {
		return err
	}
	m.config, err = m.origin.original()
	return err
}

// move takes the steps that remain.
func (m *mover) move(ctx context.Context) error {
	if err := m.read(ctx); err != nil {
		return err
	}
	if m.phase >= Switched && m.origin != nil {
		if err := m.checkSwitched(ctx); err != nil {
			return err
		}
	}
	if m.phase == Done {
		return m.complete(ctx)
	}
	if m.phase != NotStarted {
		m.printf("continuing an earlier move")
	}
	for _, step := range []struct {
		until Phase // the last phase that needs the step
		take  func(context.Context) error
	}{
		{Copying, m.checkSpace}, {NotStarted, m.createMirror}, {Copying, m.checkUpdate}, {Copying, m.reserveConsumers}, {Copying, m.catchUp},
		{Copying, m.reserveConsumers}, // again, because the copy can take hours
		{Copying, m.checkSwitch}, {Switching, m.switchSubjects}, {Switched, m.moveConsumers}, {Switched, m.report},
	} {
		if m.phase <= step.until {
			if err := step.take(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// complete moves the consumers that an earlier run has left on the sealed origin.
func (m *mover) complete(ctx context.Context) error {
	if m.origin != nil {
		left, err := m.broker.list(ctx, "CONSUMER.LIST."+m.name)
		if err != nil {
			return err
		}
		if len(left.Consumers) > 0 {
			m.printf("continuing an earlier move")
			if err := m.moveConsumers(ctx); err != nil {
				return err
			}
			return m.report(ctx)
		}
	}
	if err := m.nameReservations(ctx, nil); err != nil {
		return err
	}
	if m.origin == nil { // nothing is left to compare, either
		m.printf("nothing is left to move")
	} else {
		m.printf("already moved")
	}
	return nil
}

func (m *mover) createMirror(ctx context.Context) error {
	m.target = new(Stream)
	err := m.cluster.call(ctx, "STREAM.CREATE."+m.name, m.config.forMirror(m.origin.id(), m.Replicas, m.domain), m.target)
	if hasCode(err, jsapi.ErrNoPeers, jsapi.ErrNotClustered) {
		return fmt.Errorf("%w; start more servers, give them more storage, or use a lower --replicas than %d", err, m.Replicas)
	} else if err != nil {
		return fmt.Errorf("%w; change the stream's configuration in the broker, or the limits of the cluster's account", err)
	}
	m.printf("created a mirror in the cluster, replicas: %d", m.Replicas)
	return nil
}

// catchUp waits until the mirror gets new messages soon after they are stored.
func (m *mover) catchUp(ctx context.Context) error {
	m.printf("not checked: deny_exports and the remote's login must allow %s, or publishers at the broker fail after the move",
		strings.Join(m.config.Subjects, ", "))
	m.printf("copying %d messages", m.origin.State.Messages)
	for rounds := (CatchUp{MaxPause: m.MaxPause}); ; {
		start := time.Now()
		if err := m.copyRound(ctx); err != nil {
			return err
		}
		if ready, err := rounds.Round(time.Since(start)); ready || err != nil {
			return err
		}
	}
}

// progressInterval is the time between two lines about the progress of the mirror.
const progressInterval = 5 * time.Second

// copyRound waits until the mirror has the messages that the origin has now.
func (m *mover) copyRound(ctx context.Context) error {
	var reached, newest uint64
	var nextLook time.Time // at the origin's newest message
	deadline, printed := time.Now().Add(m.Timeout), time.Now()
	hasDrained := false // the leaf connection has delivered its queue since the mirror's last message
	for goal := ^uint64(0); ; {
		if start := time.Now(); !start.Before(nextLook) {
			var err error
			if newest, err = m.broker.newest(ctx, m.name); err != nil {
				return err
			}
			// The answer contains the whole message. It may share a narrow link with the mirror, so it gets at most a
			// fifth of the time.
			nextLook = start.Add(5 * time.Since(start))
		}
		goal = min(goal, newest) // the message may be deleted before the mirror has it
		mirror, err := m.cluster.stream(ctx, m.name)
		if err != nil {
			return err
		}
		if m.OnProgress != nil {
			m.OnProgress(Progress{First: m.origin.State.FirstSeq, Reached: mirror.State.LastSeq, Goal: goal})
		}
		switch {
		case mirror.State.LastSeq >= goal && mirror.Mirror.Active > 0: // the first contact sets the sequence of an empty stream
			return nil
		case mirror.State.LastSeq > reached:
			reached, deadline, hasDrained = mirror.State.LastSeq, time.Now().Add(m.Timeout), false
		case time.Now().Before(deadline):
		case hasDrained:
			return stalled(mirror, goal, m.Timeout)
		default:
			if err := m.awaitLeafQueue(ctx, reached); err != nil {
				return err
			}
			deadline, hasDrained = time.Now().Add(min(storeWait, m.Timeout)), true
		}
		if time.Since(printed) > progressInterval {
			m.printf("the mirror is at sequence %d of %d", reached, newest)
			printed = time.Now()
		}
		if err := wait.For(ctx, retryInterval); err != nil {
			return err
		}
	}
}

// stalled returns the error for a mirror that has got no message for the time d.
func stalled(mirror *Stream, goal uint64, d time.Duration) error {
	reason := ""
	if e := mirror.Mirror.Error; e != nil {
		reason = " (" + e.Description + ")"
	}
	return fmt.Errorf("the mirror has stayed at sequence %d of %d for %v%s; check the leaf connection, its permissions for $JS.>, "+
		"and the cluster's storage and max_payload. The link must carry each message within 10 s. "+
		"If a server's /healthz shows a write error, upgrade the broker to this command's version, and delete the mirror in the cluster. "+
		"Then run the command again: %w", mirror.State.LastSeq, goal, d, reason, context.DeadlineExceeded)
}

// seal seals the origin, and updates m.origin. From then on, the broker refuses new consumers and gets.
func (m *mover) seal(ctx context.Context) error {
	origin, err := m.broker.stream(ctx, m.name)
	if err != nil {
		return err
	}
	if !origin.closed() || origin.State.LastSeq != m.origin.State.LastSeq {
		return errBothStore
	}
	newest, err := m.broker.newest(ctx, m.name)
	if err != nil {
		return err
	}
	m.origin = new(Stream)
	return m.broker.call(ctx, "STREAM.UPDATE."+m.name, origin.Config.forSealed(m.target.id(), m.clusterDomain, m.Address, newest), m.origin)
}

// report prints the last lines of a move.
func (m *mover) report(ctx context.Context) error {
	local, err := m.broker.list(ctx, "STREAM.LIST")
	if err != nil {
		return err
	}
	for _, name := range copiesOf(m.name, "", local.Streams) {
		m.printf("warning: the broker's stream %s copies this one, and gets no new messages; create it again in the cluster", name)
	}
	if strings.HasPrefix(m.name, "KV_") || strings.HasPrefix(m.name, "OBJ_") {
		m.printf("warning: connect the clients of this bucket to the cluster now; in the broker, they get errors")
	}
	m.printf("moved; the broker keeps a sealed copy up to sequence %d, which you can delete", m.origin.State.LastSeq)
	return nil
}
