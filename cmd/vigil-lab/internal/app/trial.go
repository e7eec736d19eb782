// Package app measures what a whole application loses when its server fails, for "vigil-lab app".
//
//	server 1, which fails    server 2       server 3
//	the application          an instance    an instance     once for each contender
//	                                        the partner     shared
//
// An activity is one use of NATS, such as requests. It sends numbered items: messages or calls. The partner is the other
// end of the activities. The other two instances only share the queue group and the service with the application.
//
// An election takes a random time. So all contenders run at once, with the same stream and bucket. The clients run in the
// lab's own process, because no fault affects their host.
package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Trial is one run of all contenders through one fault.
type Trial struct {
	// Mode is how the power loss is simulated. It has no default.
	Mode fault.Mode
	// RollingRestart replaces the power loss: the server ends in lame duck mode, and starts again.
	RollingRestart bool
	// LeaderSurvives puts the leaders of the stream, the bucket and the consumers on a server that does not fail.
	LeaderSurvives bool
	// Window is how long items are sent after the fault has begun. 0 means 20 s.
	Window time.Duration
	// Interval is the time between two items of an activity. 0 means 200 ms.
	Interval time.Duration
	// Deadline limits each call, and the wait for the last items. 0 means 15 s, which is enough for an election.
	Deadline time.Duration
	// TLS makes the servers require TLS and a login from their clients. Behind "vigil proxy", the proxy makes the TLS
	// connection, and the application logs in.
	TLS bool
}

// healthy is how long items are sent before the fault.
const healthy = 2 * time.Second

func (t Trial) withDefaults() Trial {
	t.Window = cmp.Or(t.Window, 20*time.Second)
	t.Interval = cmp.Or(t.Interval, 200*time.Millisecond)
	t.Deadline = cmp.Or(t.Deadline, 15*time.Second)
	return t
}

// Length returns how long the run takes once the applications have started.
func (t Trial) Length() time.Duration {
	t = t.withDefaults()
	return healthy + t.Window + t.Deadline
}

// fault returns the fault's name in the matrix, and its step.
func (t Trial) fault() (string, lab.Step) {
	if t.RollingRestart {
		return "lame-duck", lab.RestartServer
	}
	return "power-off", lab.PowerOff
}

// Run returns a result for each activity and contender, ordered by activity. With fault.PacketsDropped, the process must
// be isolated (fault.RunIsolated).
func (t Trial) Run(ctx context.Context) (results []Result, err error) {
	dir, err := lab.NewScratch()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	stage := &lab.Stage{Hosts: &lab.Hosts{Mode: t.Mode}, Broker: lab.NATSCluster, JetStream: true, LameDuck: t.RollingRestart, Dir: dir}
	if t.TLS {
		stage.Broker = lab.Secured(stage.Broker)
		if _, err := lab.NewSecurity(dir); err != nil {
			return nil, err
		}
	}
	defer func() { err = errors.Join(err, stage.Close()) }()
	if results, err = t.withDefaults().runOn(ctx, stage); err != nil {
		return nil, fmt.Errorf("lab: app: %w", cmp.Or(context.Cause(ctx), err))
	}
	return results, nil
}

func (t Trial) runOn(ctx context.Context, stage *lab.Stage) ([]Result, error) {
	if err := stage.StartServers(ctx); err != nil {
		return nil, err
	}
	var senders sync.WaitGroup
	defer senders.Wait() // after the connections are closed, which ends a blocked Publish
	c := &cluster{servers: stage.Servers, security: stage.Security(), login: nats.UserInfo(stage.Login())}
	defer c.closeConnections()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if err := c.prepare(ctx, t.LeaderSurvives); err != nil {
		return nil, err
	}
	flows, err := startFlows(ctx, c)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	end := start.Add(healthy + t.Window)
	for _, f := range flows {
		senders.Go(func() { t.sendUntil(ctx, f, end) }) // ends with ctx at the latest
	}
	name, step := t.fault()
	if err := lab.Steps(lab.Wait(healthy), step)(ctx, stage); err != nil {
		return nil, err
	}
	if err := fault.Wait(ctx, time.Until(end.Add(t.Deadline))); err != nil {
		return nil, err
	}

	var results []Result
	for _, f := range flows {
		if err := f.countStored(ctx); err != nil {
			return nil, err
		}
		results = append(results, Result{
			Fault: name, Mode: t.Mode, LeaderSurvives: t.LeaderSurvives, Activity: f.activity.name, Contender: f.app.name,
			Counts: f.items.count(start, end), Guard: f.app.guardCounts(),
		})
	}
	return results, nil
}

// sendUntil sends a flow's items, and waits for their calls. A call does not wait for earlier ones, as in a web server.
func (t Trial) sendUntil(ctx context.Context, f *flow, end time.Time) {
	var calls sync.WaitGroup
	defer calls.Wait()
	first := time.Now().Add(rand.N(t.Interval)) // otherwise all flows would send at the very moment of the fault
	for due := first; due.Before(end) && fault.Wait(ctx, time.Until(due)) == nil; due = due.Add(t.Interval) {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, t.Deadline)
			defer cancel()
			f.sendNext(ctx)
		})
	}
}
