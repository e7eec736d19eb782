package experiments

import (
	"cmp"
	"context"
	"slices"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Queue simulates a power loss of the host of one member of a queue group. A zero field has its default.
type Queue struct {
	// Window is how long the run lasts after the power loss. 0 means 60 s.
	Window time.Duration
	// Interval is the time between two messages. 0 means 50 ms. With a shorter interval, the broker's socket to the dead
	// member is full sooner. Then the broker's write deadline may end the connection before a missing PONG does.
	Interval time.Duration
}

const (
	groupSize    = 4               // members of the group
	queueHealthy = 5 * time.Second // how long the run lasts before the power loss
)

func (q Queue) withDefaults() Queue {
	q.Window = cmp.Or(q.Window, time.Minute)
	q.Interval = cmp.Or(q.Interval, 50*time.Millisecond)
	return q
}

// Length returns how long the run takes once its processes have started.
func (q Queue) Length() time.Duration { return queueHealthy + q.withDefaults().Window }

// Run measures all brokers at the same time and returns a result for each. The process must be
// isolated (fault.RunIsolated).
func (q Queue) Run(ctx context.Context) ([]Loss, error) {
	q = q.withDefaults()
	powerLoss := lab.Fault{Healthy: queueHealthy, Begin: powerOffMember, During: lab.Wait(q.Window)}
	var stages []*lab.Stage
	for _, broker := range lab.Brokers() {
		group := slices.Repeat([]lab.Contender{lab.QueueMember()}, groupSize)
		stages = append(stages, &lab.Stage{Broker: broker, Clients: group, Interval: q.Interval, Fault: powerLoss})
	}
	if err := lab.PlayTogether(ctx, fault.PacketsDropped, stages); err != nil {
		return nil, err
	}
	var losses []Loss
	for _, s := range stages {
		losses = append(losses, q.measure(s.Broker, s.Members))
	}
	return losses, nil
}

// powerOffMember simulates a power loss of the first member's host: all packets are dropped, and then its processes are killed.
func powerOffMember(_ context.Context, s *lab.Stage) error {
	host := s.Members[0].Host
	if err := host.Drop(fault.Both); err != nil {
		return err
	}
	s.MarkFault()
	host.Kill()
	return nil
}

// measure compares the messages that the broker confirmed with those that the members received.
func (q Queue) measure(broker string, members []*lab.ClientProcess) Loss {
	received := make(map[int]int) // by message number: how often the message was received
	for _, m := range members {
		for _, e := range m.Trace.Events {
			if e.Kind == lab.EventReceived {
				received[e.N]++
			}
		}
	}
	began := members[0].Trace.Began
	l := Loss{
		Broker: broker, Mode: fault.PacketsDropped, Members: len(members),
		WindowS: q.Window.Seconds(), PerS: float64(time.Second) / float64(q.Interval),
	}
	var last time.Time // when the last lost message was published
	for _, n := range members[0].Trace.Taken {
		if n.At.Before(began.Add(-queueHealthy)) {
			continue
		}
		l.Taken++
		switch received[n.N] {
		case 0:
			l.Lost++
			last = n.At
		case 1: // received exactly once, which is correct
		default:
			l.Twice++
		}
	}
	if l.Lost == 0 {
		return l
	}
	l.LastLostMS = new(last.Sub(began).Round(time.Millisecond).Milliseconds())
	if members[0].Trace.End.Sub(last) > time.Duration(minDueAtEnd*len(members))*q.Interval {
		return l // nothing was lost in the last part of the run
	}
	l.StillLosing = true
	latest := maxLosing(broker)
	l.ComputedMS = new(latest.Milliseconds())
	l.ComputedLost = new(int(latest.Seconds() * l.PerS / float64(len(members))))
	return l
}

// minDueAtEnd determines the length of the last part of the run. In that time, the broker publishes enough messages for
// minDueAtEnd to each member. If none of them was lost, the broker has stopped delivering to the dead member.
const minDueAtEnd = 10

// vigilMaxLosing is the longest time until Vigil's broker, with its defaults, no longer delivers to a dead member. The
// broker sends a PING 1 s after the first message to the dead member, and waits 0.5 s for the PONG. Up to 1.5 s more can
// pass before that message.
const vigilMaxLosing = 3 * time.Second

// maxLosing is the longest time until a broker, with its defaults, stops delivering to a dead member.
func maxLosing(broker string) time.Duration {
	if broker == lab.Vigil {
		return vigilMaxLosing
	}
	return lab.MaxNATSDetection
}
