package matrix

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// trial is one fault at one broker in one activity. All clients take part at the same time.
type trial struct {
	lab.Stage
	matrix   Matrix
	kind     faultKind
	activity Activity
	run      int // number of the repeat, from 1
}

// hosts returns the number of hosts (network namespaces) that the trial needs.
func (t *trial) hosts() int { return t.NumServers() + len(t.Clients) }

// nodeClients returns the number of clients that run in Node.
func (t *trial) nodeClients() (n int) {
	for _, c := range t.Clients {
		if c.NATSJS != nil {
			n++
		}
	}
	return n
}

// isHeavy reports whether the trial keeps the machine busy.
func (t *trial) isHeavy() bool { return t.activity == Publishing && !t.kind.lowRate }

// publishEvery returns the time between two messages of each client, or 0 if clients do not publish. A message has 16 KiB,
// so a client publishes 4 MB/s. That fills the buffers of a stopped broker within about a second. With lowRate, a client
// publishes an eighth of that: 0.5 MB/s, which is 4 Mbit/s.
func (t *trial) publishEvery() time.Duration {
	switch {
	case t.activity != Publishing:
		return 0
	case t.kind.lowRate:
		return 32 * time.Millisecond
	}
	return 4 * time.Millisecond
}

// String returns the name of the trial, such as "power-off on vigil, receiving".
func (t *trial) String() string {
	return fmt.Sprintf("%s on %s, %s", t.kind.name, t.Broker, t.activity)
}

// length returns about how long the trial takes at most.
func (t *trial) length() time.Duration {
	return t.timeBefore() + t.maxOutage() + timeAfter + trialOverhead
}

// timeBefore returns how long the trial runs before the fault.
func (t *trial) timeBefore() time.Duration {
	if t.nodeClients() > 0 {
		return natsJSReconnectWait // after an earlier fault, nats.js would reconnect later than in a program that runs for long
	}
	return timeBefore
}

// trialOverhead is about how long the processes of a trial take to start and to end.
const trialOverhead = 2 * time.Second

// maxOutage returns how long the fault lasts at most.
func (t *trial) maxOutage() time.Duration {
	if !t.kind.dead {
		return t.matrix.Watch
	}
	longest := t.matrix.Outage
	if t.activity == Publishing && !t.matrix.Full {
		longest = min(longest, publishingOutage)
	}
	if t.matrix.Full { // wait until every client has detected the fault
		for _, c := range t.Clients {
			latest, ok := t.maxDetection(c)
			if !ok {
				latest = max(c.MaxDetection, longestUnclear)
			}
			longest = max(longest, latest+fullMargin)
		}
	}
	return longest
}

// publishingOutage is the maximum outage in trials in which clients publish, except in a full matrix. It is short, because
// these trials run one after the other.
const publishingOutage = 10 * time.Second

// fullMargin is how much longer than the computed detection time a full matrix waits.
const fullMargin = 10 * time.Second

// longestUnclear is how long a full matrix waits if the detection time cannot be computed. It covers two cases: a
// killed broker's kernel repeats its FIN for about 100 s, and nats.go takes 60 to 300 s while its socket is full.
const longestUnclear = 5 * time.Minute

// retransmission is how long Linux repeats unacknowledged data by default (tcp_retries2 = 15) before it closes the
// connection.
const retransmission = 924600 * time.Millisecond

// maxDetection returns the longest detection time of a client, computed from its settings. 0 means never. ok is false if
// the time cannot be computed.
func (t *trial) maxDetection(c lab.Contender) (d time.Duration, ok bool) {
	switch {
	case !t.kind.silent:
		return 0, false // a FIN or RST ends the connection, and may arrive only after the client has sent something
	case c.Kernel && t.kind.acknowledged:
		return 0, true // for the client's kernel, the connection works
	case c.Kernel && t.kind.acknowledgedAtFirst:
		return 0, false // the time depends on when the broker's kernel stops acknowledging
	case t.activity != Publishing:
		settingsKnown := c.Command == "" // the lab does not know the settings of the user's own program
		return c.MaxDetection, settingsKnown
	case c.Name == lab.UserTimeoutName:
		return lab.UserTimeout, true
	case c.Kernel: // the kernel sends no keep-alive probes while data is unacknowledged
		return retransmission, true
	}
	return c.MaxDetection, !c.Blocks
}

// perform runs the trial and returns a cell for each client.
func (t *trial) perform(ctx context.Context) (cells []Cell, err error) {
	defer func() { err = errors.Join(err, t.Close()) }()
	t.Fault = lab.Fault{
		Healthy: t.timeBefore(),
		Begin:   t.kind.begin,
		During:  t.observe,
		End:     t.kind.end,
		After:   timeAfter,
		Idle:    t.activity == IdleActivity,
	}
	if t.Broker == lab.NATSCluster && t.kind.beginInCluster != nil {
		t.Fault.Begin = t.kind.beginInCluster
	}
	if err := t.Start(ctx); err != nil {
		return nil, err
	}
	if err := t.Play(ctx); err != nil {
		return nil, err
	}
	for _, c := range t.Members {
		cells = append(cells, t.cell(c))
	}
	return cells, nil
}

// observe waits while the fault is in effect. If the broker is dead, observe returns soon after all clients have detected
// the fault, and after maxOutage at the latest. If the broker is not dead, observe waits for Matrix.Watch.
func (t *trial) observe(ctx context.Context, _ *lab.Stage) error {
	if !t.kind.dead {
		if !t.countsIdle() {
			return fault.Wait(ctx, t.maxOutage())
		}
		return t.CountTraffic(ctx, t.maxOutage())
	}
	watching, cancel := context.WithTimeout(ctx, t.maxOutage())
	defer cancel()
	_ = t.Each(func(x *lab.ClientProcess) error { x.Record.Await(watching, lab.EventLost, x.Trace.Began); return nil })
	if watching.Err() == nil { // all have detected it, and may try to reconnect now
		return fault.Wait(ctx, reactionTime)
	}
	return context.Cause(ctx) // nil if only maxOutage has passed, which is not an error
}

// reactionTime is how much longer a fault lasts after all clients have detected it.
const reactionTime = time.Second

// countsIdle reports whether the trial measures the traffic of idle connections.
func (t *trial) countsIdle() bool { return t.kind.name == healthyKind && t.activity == IdleActivity }

// cell returns the measurements of a client.
func (t *trial) cell(x *lab.ClientProcess) Cell {
	trace := x.Trace
	latest, known := t.maxDetection(x.Contender)
	trace.Rules = lab.Rules{ShouldClose: t.kind.dead, CauseWords: t.kind.causeWords, Idle: t.activity == IdleActivity, MaxDetection: latest, MaxDetectionKnown: known}
	c := Cell{Activity: t.activity, Run: t.run, Dead: t.kind.dead, FaultMS: trace.Ended.Sub(trace.Began).Milliseconds()}
	c.Result, c.Conduct = trace.Measure()
	c.Broker, c.Fault, c.Mode, c.Contender = t.Broker, t.kind.name, t.Hosts.Mode, x.Name
	if t.countsIdle() {
		c.IdleBytesPerS = &x.BytesPerS
	}
	if t.activity == Publishing && x.Command == "" {
		if n, err := t.PublishedLost(x); err == nil {
			c.PublishedLost = &n
		}
	}
	if isChecked(x.Name) {
		c.Broken = lab.Broken(c.Dead, c.Result, c.Conduct, t.exceptions(x.Contender))
	}
	return c
}

// exceptions returns how the fault changes the promises of a client.
func (t *trial) exceptions(c lab.Contender) lab.Exceptions {
	changesServer := t.Broker == lab.NATSCluster && t.kind.outlastsWait
	return lab.Exceptions{
		LameDuck:    t.kind.lameDuck,
		FalseAlarms: t.kind.unavoidable || t.kind.queued,
		Queued:      t.kind.queued && !changesServer,
		Protected:   c.Redundant && t.kind.sparesOtherServers(),
	}
}
