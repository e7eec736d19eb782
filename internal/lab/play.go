package lab

import (
	"context"
	"fmt"
	"slices"
	"time"

	"vigil/internal/lab/fault"
)

// Fault has the steps of a run, in their order. Each step may be nil.
type Fault struct {
	Healthy time.Duration // time before the fault
	// Begin starts the fault, and returns when it is in effect. Times count from the call of Begin, unless it calls
	// [Stage.MarkFault] or is [FaultEach].
	Begin  Step
	During Step          // returns when the fault has lasted long enough
	End    Step          // repairs what can be repaired
	After  time.Duration // time after the repair
	// Idle is set if the feed publishes nothing until the fault is repaired.
	Idle bool
}

// settleTime limits the waits at the end of a run. Play waits until the last message has arrived, or no message for
// settleTime. Then the client processes have twice this time to exit.
const settleTime = 2 * time.Second

// Play runs the steps of the stage's fault, then stops the clients, and sets the Trace of each client.
func (s *Stage) Play(ctx context.Context) error {
	f := s.Fault
	s.Feed.SetQuiet(f.Idle)
	if err := fault.Wait(ctx, f.Healthy); err != nil {
		return err
	}
	if err := s.awaitProtection(ctx); err != nil {
		return err
	}
	s.MarkFault()
	if err := Steps(f.Begin, f.During)(ctx, s); err != nil {
		return err
	}
	ended := time.Now()
	if err := Steps(f.End, resumeFeed, Wait(f.After))(ctx, s); err != nil {
		return err
	}
	end, taken := time.Now(), s.Feed.Taken()
	if len(taken) > 0 { // wait for the last message: a client has not missed a message that is still on its way
		last := taken[len(taken)-1].N
		_ = s.Each(func(c *ClientProcess) error { c.Record.awaitNumber(ctx, last); return nil })
	}
	if err := s.Feed.Failure(); err != nil {
		return err
	}
	s.endClients()
	for _, c := range s.Members {
		c.Trace.Events, c.Trace.Taken, c.Trace.Ended, c.Trace.End = c.Record.Events(), taken, ended, end
		if c.Streams {
			c.Trace.Taken = takenWhileReading(c.Trace)
		}
	}
	return nil
}

// awaitProtection waits until all clients with Contender.Redundant are subscribed at two servers.
func (s *Stage) awaitProtection(ctx context.Context) error {
	return s.Each(func(c *ClientProcess) error {
		if !c.Redundant {
			return nil
		}
		if err := c.Record.awaitProtected(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
		return nil
	})
}

func resumeFeed(_ context.Context, s *Stage) error { s.Feed.SetQuiet(false); return nil }

// endClients sends the clients a signal to end, and waits for their last events.
func (s *Stage) endClients() {
	_ = s.Each(func(c *ClientProcess) error {
		if err := c.Proc.Terminate(); err != nil {
			return err
		}
		select {
		case <-c.Proc.Done():
		case <-time.After(2 * settleTime):
			c.Proc.Kill()
		}
		return nil
	})
}

// Step is a step of a [Fault].
type Step func(context.Context, *Stage) error

// Steps returns a step that runs these steps in order, until one fails. It skips nil steps.
func Steps(steps ...Step) Step {
	return func(ctx context.Context, s *Stage) error {
		for _, step := range steps {
			if step == nil {
				continue
			}
			if err := step(ctx, s); err != nil {
				return err
			}
		}
		return nil
	}
}

// Wait returns a step that waits for d.
func Wait(d time.Duration) Step {
	return func(ctx context.Context, _ *Stage) error { return fault.Wait(ctx, d) }
}

// EachClient returns a step that calls f for all clients at the same time.
func EachClient(f func(*ClientProcess) error) Step {
	return func(_ context.Context, s *Stage) error { return s.Each(f) }
}

// FaultEach is like [EachClient], and records the time when f returns as the beginning of that client's fault.
func FaultEach(f func(*ClientProcess) error) Step {
	return EachClient(func(c *ClientProcess) error {
		err := f(c)
		c.Trace.Began = time.Now()
		return err
	})
}

// ImpairLinks returns a step that sets the impairment of all clients' links.
func ImpairLinks(dir fault.Direction, im fault.Impairment) Step {
	return EachClient(func(c *ClientProcess) error { return c.Host.Impair(dir, im) })
}

// FreezeServer stops the first server's process. The fault begins when the process has stopped.
func FreezeServer(_ context.Context, s *Stage) error {
	defer s.MarkFault()
	return s.Servers[0].Proc.Freeze()
}

// ThawServer ends FreezeServer.
func ThawServer(_ context.Context, s *Stage) error { return s.Servers[0].Proc.Thaw() }

// MarkFault records now as the beginning of the fault for all clients.
func (s *Stage) MarkFault() {
	now := time.Now()
	for _, c := range s.Members {
		c.Trace.Began = now
	}
}

// LeaveServer disconnects the feed and the receiver from the first server, if they use it. Call it before the server ends.
// If the feed or the receiver lost its connection, the run would fail.
func (s *Stage) LeaveServer() {
	if s.feedsFirstServer() {
		s.Feed.Disconnect()
		s.Receiver.Disconnect()
	}
}

func (s *Stage) feedsFirstServer() bool { return s.Feed != nil && s.Feed.Addr == s.Servers[0].Addr() }

// PowerOff simulates a power loss of the first server's host. It drops all packets before it kills the process, so no
// FIN or RST arrives anywhere. With Stage.Pair, the feed and the receiver continue at the second server. In a cluster,
// they are there from the start.
func PowerOff(ctx context.Context, s *Stage) error {
	first := s.Servers[0]
	if err := first.site.Cut(fault.Both); err != nil {
		return err
	}
	s.MarkFault()
	s.LeaveServer()
	if s.Pair {
		s.Feed.Addr, s.Receiver.Addr = s.Servers[1].Addr(), s.Servers[1].Addr()
		if err := s.connectFeed(ctx); err != nil {
			return err
		}
	}
	return first.site.Vanish()
}

// PowerOn starts the first server's host again after PowerOff. It does not start the server.
func PowerOn(_ context.Context, s *Stage) error {
	first := s.Servers[0]
	if err := first.site.Restore(); err != nil {
		return err
	}
	if err := s.addARP(first.Host); err != nil {
		return err
	}
	return s.Each(func(c *ClientProcess) error {
		if c.Host == nil {
			return nil
		}
		return c.Host.AddARP(first.Host)
	})
}

// StartServer starts the first server again, with the streams that its host kept.
func StartServer(ctx context.Context, s *Stage) error {
	if err := s.Servers[0].start(ctx); err != nil {
		return err
	}
	if !s.feedsFirstServer() {
		return nil
	}
	return s.connectFeed(ctx)
}

// takenWhileReading returns the messages that a reader of the stream must receive: its first one, and all that were
// published after that had arrived. The numbers do not show where the reader began. The feed repeats messages that were
// lost in an election, so the stream may have low numbers after the reader's start, and higher ones before it.
func takenWhileReading(t Trace) []Number {
	k := slices.IndexFunc(t.Events, func(e Event) bool { return e.Kind == EventReceived })
	if k < 0 {
		return t.Taken
	}
	first := t.Events[k]
	return slices.DeleteFunc(slices.Clone(t.Taken), func(n Number) bool { return n.N != first.N && n.At.UnixNano() < first.At })
}
