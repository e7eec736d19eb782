package experiments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// FaultCrash is the name of the fault in results.
const FaultCrash = "crash-fin-lost"

// Incident is a run in which a server's host loses power. Zero fields have defaults.
type Incident struct {
	// Mode is how the power loss is simulated. [ChooseMode] returns one that works on this machine.
	Mode fault.Mode
	// Healthy is how long all servers run before the power loss. 0 means 2 s.
	Healthy time.Duration
	// Outage is how long the host is off. 0 means 12 s.
	Outage time.Duration
	// After is how long the run continues when the host is on again. 0 means 5 s, or longer after a short
	// Outage: 15 s after the last message, nats.go sends a TCP keep-alive probe, gets a RST, and reconnects.
	After time.Duration
	// Interval is the time between two published messages. 0 means 5 ms.
	Interval time.Duration
	// TLS makes the servers require TLS and a login from their clients.
	TLS bool
}

func (i Incident) withDefaults() Incident {
	i.Healthy = cmp.Or(i.Healthy, 2*time.Second)
	i.Outage = cmp.Or(i.Outage, 12*time.Second)
	i.Interval = cmp.Or(i.Interval, 5*time.Millisecond)
	if i.Mode != fault.Proxied { // the proxy's kernel answers the probe
		i.After = cmp.Or(i.After, max(5*time.Second, 17*time.Second-i.Outage))
	}
	i.After = cmp.Or(i.After, 5*time.Second)
	return i
}

// Length is roughly how long the run takes.
func (i Incident) Length() time.Duration {
	const start = 6 * time.Second // of all processes, and of a cluster
	i = i.withDefaults()
	return start + i.Healthy + i.Outage + i.After
}

// ChooseMode returns the mode to use: want, or the best mode that works on this machine if want is "". If the
// best mode is only fault.Proxied, reason is the error that prevents fault.PacketsDropped. ChooseMode returns
// an error if want does not work here.
func ChooseMode(want fault.Mode) (mode fault.Mode, reason, err error) {
	if want == fault.Proxied {
		return want, nil, nil
	}
	best, reason := fault.Best()
	if want != "" && best != want {
		return "", nil, fmt.Errorf("lab: mode %s: %w; --mode %s works everywhere", want, reason, fault.Proxied)
	}
	return best, reason, nil
}

// Result is the result of one client.
type Result struct {
	lab.Result
	// Outage is how long the host was off.
	Outage time.Duration `json:"-"`
	// Broken describes how Vigil's subscriber differed from its documented behaviour. It is "" if there
	// was no difference, and for other clients.
	Broken string `json:"-"`

	gaps []period // when the missed messages were published
	// isAtOldBroker is set if the client returned to the restarted broker of a pair, which the publisher has left.
	isAtOldBroker bool
}

// period is a span of time. Both ends count from the power loss.
type period struct{ from, to time.Duration }

// resumedInOutage reports whether the client received again while the host was off.
func (r Result) resumedInOutage() bool {
	return r.ResumedMS != nil && *r.ResumedMS <= r.Outage.Milliseconds()
}

// Run runs the incident with all brokers at the same time and returns a result for each broker and
// client, in order. There is none for the subscribers at two servers with Vigil's broker.
func (i Incident) Run(ctx context.Context) ([]Result, error) {
	i = i.withDefaults()
	powerLoss := lab.Fault{
		Healthy: i.Healthy,
		Begin:   lab.PowerOff,
		During:  lab.Wait(i.Outage),
		End:     lab.Steps(lab.PowerOn, lab.StartServer),
		After:   i.After,
	}
	var stages []*lab.Stage
	// Each broker has two stages: the clients that read a stream need a feed that publishes until the stream acknowledges.
	for _, broker := range lab.Brokers() {
		clients := slices.DeleteFunc(clientsOf(broker), func(c lab.Contender) bool { return c.Streams })
		streamClients := slices.DeleteFunc(clientsOf(broker), func(c lab.Contender) bool { return !c.Streams })
		servers := serversOf(broker)
		isPair := servers != lab.NATSCluster
		if i.TLS {
			servers = lab.Secured(servers)
		}
		stages = append(stages, &lab.Stage{Broker: servers, Pair: isPair, Clients: clients, Interval: i.Interval, Fault: powerLoss},
			&lab.Stage{Broker: servers, Clients: streamClients, Interval: i.Interval, Fault: powerLoss})
	}
	if err := lab.PlayTogether(ctx, i.Mode, stages); err != nil {
		return nil, err
	}
	var all []Result
	id := uuid.NewString()
	for k, broker := range lab.Brokers() {
		members := slices.Concat(stages[2*k].Members, stages[2*k+1].Members)
		for _, c := range clientsOf(broker) {
			m := members[slices.IndexFunc(members, func(m *lab.ClientProcess) bool { return m.Name == c.Name })]
			isAtOldBroker := stages[2*k].Pair && !c.Streams && returnedTo(stages[2*k].Servers[0].Addr(), m.Trace)
			r := measure(m, isAtOldBroker)
			r.Broker, r.Fault, r.Mode, r.Contender, r.RunID = broker, FaultCrash, i.Mode, c.Name, id
			all = append(all, r)
		}
	}
	return all, nil
}

// serversOf returns the Stage.Broker for a broker. nats-server runs as a cluster.
func serversOf(broker string) string {
	if broker == lab.NATSServer {
		return lab.NATSCluster
	}
	return broker
}

// clientsOf returns the clients that work with a broker, in the order of the report.
func clientsOf(broker string) []lab.Contender {
	return slices.DeleteFunc(lab.ForIncident(), func(c lab.Contender) bool { return c.Only != "" && c.Only != serversOf(broker) })
}

// returnedTo reports whether the client's last reconnect was to addr.
func returnedTo(addr string, t lab.Trace) bool {
	for _, e := range slices.Backward(t.Events) {
		if e.Kind == lab.EventConnected {
			return strings.HasSuffix(e.Server, addr)
		}
	}
	return false
}

// measure returns a client's result. It ignores messages that were published after the host was on again.
func measure(c *lab.ClientProcess, isAtOldBroker bool) Result {
	t := c.Trace
	t.Taken = slices.DeleteFunc(slices.Clone(t.Taken), func(n lab.Number) bool { return n.At.After(t.Ended) })
	t.Rules = lab.Rules{ShouldClose: true, MaxDetection: c.MaxDetection, MaxDetectionKnown: true}
	measured, conduct := t.Measure()
	// At two servers, the power loss causes such a short gap that the longest one may have another cause.
	hasNoLongGap := measured.DeafMS != nil && *measured.DeafMS == 0
	isGapAfterFailover := measured.ReconnectedMS != nil && measured.DeafFrom.Milliseconds() > *measured.ReconnectedMS
	isGapUnrelated := c.Redundant && (hasNoLongGap || isGapAfterFailover)
	if measured.Resumed && (isGapUnrelated || measured.ResumedMS == nil) {
		measured.ResumedMS = firstArrival(t)
	}
	r := Result{Result: measured, Outage: t.Ended.Sub(t.Began), gaps: gapsOf(t), isAtOldBroker: isAtOldBroker}
	if c.Name == "vigil" || c.Redundant {
		measured.Resumed = measured.Resumed || isAtOldBroker // a broker without a publisher is not the client's fault
		r.Broken = lab.Broken(true, measured, conduct, lab.Exceptions{Protected: c.Redundant})
	}
	return r
}

// gapsOf returns a period for each series of missed messages. It lasts until the next received message was published,
// or until the host was on again.
func gapsOf(t lab.Trace) (gaps []period) {
	received := make(map[int]bool)
	for _, e := range t.Events {
		if e.Kind == lab.EventReceived {
			received[e.N] = true
		}
	}
	wasReceiving := false
	for _, n := range t.Taken {
		switch {
		case wasReceiving && !received[n.N]:
			gaps = append(gaps, period{n.At.Sub(t.Began), t.Ended.Sub(t.Began)})
		case !wasReceiving && received[n.N] && len(gaps) > 0:
			gaps[len(gaps)-1].to = n.At.Sub(t.Began)
		}
		wasReceiving = received[n.N]
	}
	return gaps
}

// firstArrival returns the milliseconds from the power loss until the client received a message that was published after
// it. It returns nil if there was no such message.
func firstArrival(t lab.Trace) *int64 {
	first := slices.IndexFunc(t.Taken, func(n lab.Number) bool { return n.At.After(t.Began) })
	if first < 0 {
		return nil
	}
	for _, e := range t.Events {
		if e.Kind == lab.EventReceived && e.N >= t.Taken[first].N {
			return new(time.Unix(0, e.At).Sub(t.Began).Round(time.Millisecond).Milliseconds())
		}
	}
	return nil
}

// IncidentVerdict returns an error if Vigil's subscriber did not behave as documented, with any of the brokers.
func IncidentVerdict(results []Result) error {
	var errs []error
	for _, r := range results {
		if r.Broken == "" {
			continue
		}
		if r.Contender == lab.RedundantName || r.Contender == lab.GuardedRedundantName {
			r.Broken += " (" + r.Contender + ")"
		}
		errs = append(errs, fmt.Errorf("lab: vigil's subscriber on %s: %s", r.Broker, r.Broken))
	}
	return errors.Join(errs...)
}
