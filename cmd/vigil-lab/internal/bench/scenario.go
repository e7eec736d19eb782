package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab"
)

// Scenario is one kind of measurement, such as "one publisher, 100 subscribers". The exported fields are for output.
type Scenario struct {
	// Name selects the scenario on the command line.
	Name string
	// About describes the scenario in a few words, for the help text.
	About string
	// Counts is the unit of the rate, such as "deliveries".
	Counts string

	// kinds lists the kinds of contenders that can take part.
	kinds []Kind
	// quick includes the scenario in quick runs. onlyByName excludes it from all runs that do not name it.
	quick, onlyByName bool
	// maxRounds limits the rounds of scenarios that take long and vary little. 0 means no limit. In a quick run,
	// scenarios with a limit have one round.
	maxRounds int
	options   Options
	// streamsAt names the contender of the kind Streams to which a client connects. Empty means the first contender.
	streamsAt string
	measure   func(context.Context, *target, timing) (sample, error)
	// verify runs the verifying round, before the measured ones. It may be nil.
	verify func(context.Context, *target, timing) error
	// extraTime returns about how long a round takes in addition to its warm-up and window. nil means no time.
	extraTime func(timing) time.Duration
}

// Values of Scenario.kinds.
var (
	natsOnly      = []Kind{NATS}
	withRelay     = []Kind{NATS, Bytes}
	clients       = []Kind{Client}
	herds         = []Kind{Herding}
	streamBrokers = []Kind{Streams}
)

// The scenarios in which thousands of clients reconnect after their broker was killed. Their contenders are of the
// kind [Herding].
const (
	HerdScenario    = "herd"
	SecureScenario  = "herd-tls"
	StarvedScenario = "herd-starved"
)

// Scenarios returns all scenarios, in the order in which they run and are shown.
func Scenarios() []Scenario {
	return slices.Concat(flowScenarios(), []Scenario{{
		Name: "request-reply", Counts: "requests", kinds: natsOnly, quick: true,
		About:   "one request at a time, 16 bytes there and back: latency",
		measure: measureExchange,
	}}, connectionScenarios(), []Scenario{{
		Name: "room-50", Counts: "deliveries", kinds: natsOnly, measure: measureRoom,
		About: "50 members that each receive everything, and send single messages of 16 bytes: the next one when their own has come back",
	}}, clientScenarios(), []Scenario{{
		Name: HerdScenario, Counts: "clients", kinds: herds, onlyByName: true, maxRounds: 1,
		About:   "a broker with 2000 clients, or --connections, is killed and started again 1 s later: time until they have reconnected, also as a multiple of the time that they need to connect 100 at a time; only if named",
		options: Options{Role: RolePlain}, extraTime: herdTime,
	}, {
		Name: SecureScenario, Counts: "clients", kinds: herds, onlyByName: true, maxRounds: 1,
		About:   "the same with TLS; only if named",
		options: Options{Role: RoleSecure}, extraTime: func(t timing) time.Duration { return 3 * herdTime(t) },
	}, {
		Name: StarvedScenario, Counts: "clients", kinds: herds, onlyByName: true, maxRounds: 1,
		About:   "the same without TLS, and with a fifth of a CPU for the broker; only if named",
		options: Options{Role: RolePlain, Starved: true}, extraTime: func(t timing) time.Duration { return 5 * herdTime(t) },
	}, {
		Name: "stored-4000", Counts: "messages", kinds: streamBrokers, onlyByName: true,
		About:   "messages of 128 bytes are stored in a stream on disk and acknowledged, up to 4000 in flight; only if named",
		measure: measureStoring(maxInFlight),
	}, {
		Name: "stored-64", Counts: "messages", kinds: streamBrokers, onlyByName: true,
		About:   "the same, up to 64 in flight; only if named",
		measure: measureStoring(64),
	}, {
		Name: "replay", Counts: "messages", kinds: streamBrokers, onlyByName: true,
		About:   "a stream is read from its beginning, with the requests of nats.go's ordered consumer; only if named",
		measure: measureReplay, extraTime: fixedTime(5 * time.Second),
	}, {
		Name: "client-store", Counts: "messages", kinds: clients, onlyByName: true, streamsAt: lab.Vigil,
		About:   "a client library stores 128 bytes in a stream on disk, up to 3000 in flight: StoreAsync, and PublishAsync with and without message IDs; only if named",
		options: Options{Role: RoleStore}, measure: measureClientStore,
	}, {
		Name: "client-store-nats", Counts: "messages", kinds: clients, onlyByName: true, streamsAt: lab.NATSServer,
		About:   "the same at nats-server; only if named",
		options: Options{Role: RoleStore}, measure: measureClientStore,
	}})
}

// IsHerd reports whether s measures thousands of clients that reconnect at the same time.
func (s Scenario) IsHerd() bool { return slices.Contains(s.kinds, Herding) }

// Stores reports whether s needs brokers with streams.
func (s Scenario) Stores() bool { return slices.Contains(s.kinds, Streams) || s.streamsAt != "" }

// The roles of a client.
const (
	RolePlain  = "plain" // one of many clients that reconnect, without TLS
	RoleSecure = "tls"   // one of many clients that reconnect, with TLS

	RoleLoop     = "loop"         // receives in a loop over an iterator
	RoleHandler  = "handler"      // receives with a handler
	RolePublish  = worker.Publish // publishes without a pause
	RoleStore    = worker.Store   // stores without waiting for each ack
	RoleRequest  = "request"      // sends one request at a time
	RoleRequests = "requests"     // sends up to 64 requests at a time
)

// clientScenarios returns the scenarios that measure client libraries.
func clientScenarios() []Scenario {
	client := func(name, counts, role, about string, measure func(context.Context, *target, timing) (sample, error)) Scenario {
		return Scenario{Name: name, Counts: counts, kinds: clients, options: Options{Role: role}, About: about, measure: measure}
	}
	return []Scenario{
		client("client-receive", "messages", RoleLoop,
			"a client library receives 128 bytes in a loop over its iterator: the client's cost", measureClientReceive),
		client("client-handler", "messages", RoleHandler,
			"the same with a handler", measureClientReceive),
		client("client-publish", "messages", RolePublish,
			"a client library publishes 128 bytes: the client's cost", measureClientPublish),
		client("client-publish-16B", "messages", worker.PublishSmall,
			"the same, 16 bytes", measureClientPublish),
		client("client-publish-1KiB", "messages", worker.PublishLarge,
			"the same, 1 KiB", measureClientPublish),
		client("client-publish-header", "messages", worker.PublishHeader,
			"the same, 128 bytes and a header", measureClientPublish),
		client("client-request", "requests", RoleRequest,
			"a client library sends one request at a time: the client's cost, latency", measureClientRequest),
		client("client-64-requests", "requests", RoleRequests,
			"the same, 64 at a time", measureClientRequest),
	}
}

// flowScenarios returns the scenarios in which publishers publish as fast as they can.
func flowScenarios() []Scenario {
	return []Scenario{
		flowScenario("1-to-1-16B", "one publisher, one subscriber, 16 bytes", withRelay, true,
			func() load.Flow { return load.SimpleFlow(1, 1, 16) }),
		flowScenario("1-to-1-128B", "the same, 128 bytes", withRelay, true,
			func() load.Flow { return load.SimpleFlow(1, 1, 128) }),
		flowScenario("1-to-1-1KiB", "the same, 1 KiB", withRelay, true,
			func() load.Flow { return load.SimpleFlow(1, 1, 1<<10) }),
		flowScenario("1-to-1-64KiB", "the same, 64 KiB", withRelay, false,
			func() load.Flow { return load.SimpleFlow(1, 1, 64<<10) }),
		encrypted(flowScenario("1-to-1-128B-tls", "one publisher, one subscriber, 128 bytes, with TLS", natsOnly, false,
			func() load.Flow { return load.SimpleFlow(1, 1, 128) })),
		encrypted(flowScenario("1-to-1-1KiB-tls", "the same, 1 KiB", natsOnly, false,
			func() load.Flow { return load.SimpleFlow(1, 1, 1<<10) })),
		overWebSocket(flowScenario("1-to-1-128B-ws", "one publisher, one subscriber, 128 bytes, by WebSocket", natsOnly, false,
			func() load.Flow { return load.SimpleFlow(1, 1, 128) })),
		overWebSocket(flowScenario("1-to-1-1KiB-ws", "the same, 1 KiB", natsOnly, false,
			func() load.Flow { return load.SimpleFlow(1, 1, 1<<10) })),
		encrypted(flowScenario("1-to-100-tls", "one publisher, 100 subscribers that each receive everything, 128 bytes, with TLS", natsOnly, false,
			func() load.Flow { return load.SimpleFlow(1, 100, 128) })),
		flowScenario("1-to-100", "one publisher, 100 subscribers that each receive everything, 128 bytes", natsOnly, true,
			func() load.Flow { return load.SimpleFlow(1, 100, 128) }),
		flowScenario("10-to-1", "ten publishers, one subscriber, 128 bytes", natsOnly, true,
			func() load.Flow { return load.SimpleFlow(10, 1, 128) }),
		flowScenario("4-to-4", "four publishers, four subscribers that each receive everything, 128 bytes", natsOnly, true,
			func() load.Flow { return load.SimpleFlow(4, 4, 128) }),
		flowScenario("1-to-nobody", "one publisher, no subscriber, 128 bytes", natsOnly, true,
			func() load.Flow { return load.SimpleFlow(1, 0, 128) }),
		flowScenario("1000-subjects", "1000 subjects by turns, one subscriber with a subscription for each, 128 bytes", natsOnly, true,
			func() load.Flow { return load.ManySubjects(1000, 128) }),
		flowScenario("100k-wildcard", "100,000 wildcard subscriptions of one subscriber, as many subjects in random order that match one each, 128 bytes", natsOnly, false,
			func() load.Flow { return load.ManyWildcards(100_000, 128) }),
		flowScenario("queue-of-8", "one publisher, a queue group of eight, 128 bytes", natsOnly, false, load.QueueFlow),
		flowScenario("headers", "one publisher, one subscriber, 128 bytes with headers", natsOnly, false, load.HeaderFlow),
	}
}

// flowScenario returns a scenario with the traffic of a flow. quick includes it in quick runs. The flow is built when it
// is needed, because some flows have 100,000 subjects.
func flowScenario(name, about string, kinds []Kind, quick bool, build func() load.Flow) Scenario {
	f := sync.OnceValue(build)
	return Scenario{
		Name: name, About: about, Counts: "deliveries", kinds: kinds, quick: quick,
		measure: func(ctx context.Context, t *target, timing timing) (sample, error) {
			return measureFlow(ctx, f(), t, timing)
		},
		verify: func(ctx context.Context, t *target, timing timing) error {
			return f().Verify(ctx, t.dialect, t.addr, timing.stall, timing.bytes, timing.messages)
		},
	}
}

// encrypted returns s with TLS.
func encrypted(s Scenario) Scenario {
	s.options.Secure = true
	return s
}

// overWebSocket returns s with clients that connect by WebSocket.
func overWebSocket(s Scenario) Scenario {
	s.options.WebSocket = true
	return s
}

// connectionScenarios returns the scenarios with many connections or many subscriptions.
func connectionScenarios() []Scenario {
	return []Scenario{{
		Name: "idle", Counts: "connections", kinds: natsOnly, quick: true, maxRounds: 3,
		About:   "15,000 idle connections with a subscription each, or as many as the descriptor limit allows: memory each",
		measure: measureIdle, extraTime: idleConnsTime(3 * time.Second),
	}, {
		Name: "client-pings", Counts: "pings", kinds: natsOnly, maxRounds: 3,
		About:   "the same connections, each sending a PING once a second",
		measure: measureClientPings, extraTime: idleConnsTime(4 * time.Second),
	}, {
		Name: "connects", Counts: "connections", kinds: natsOnly, quick: true,
		About:   "connect, subscribe, disconnect, eight clients at a time",
		measure: measureChurn,
	}, {
		Name: "subscriptions", Counts: "subscriptions", kinds: natsOnly, maxRounds: 3,
		About:   "a million subscriptions of ten clients, all different: memory each",
		measure: measureSubscriptions, extraTime: subscriptionsTime,
	}}
}

// idleConnsTime returns a function for Scenario.extraTime: the time to open the idle connections, plus more.
func idleConnsTime(more time.Duration) func(timing) time.Duration {
	return func(t timing) time.Duration { return time.Duration(t.connections)*250*time.Microsecond + more }
}

// subscriptionsTime returns about how long it takes to make the subscriptions, and until the broker's memory no longer
// changes.
func subscriptionsTime(t timing) time.Duration {
	return time.Duration(t.subscriptions)*3*time.Microsecond + 4*time.Second
}

// fixedTime returns a function for Scenario.extraTime: the same time for full and quick runs.
func fixedTime(d time.Duration) func(timing) time.Duration {
	return func(timing) time.Duration { return d }
}

// Choose returns the scenarios with these names, in the order of [Scenarios]. If names is empty, it returns the
// scenarios of a quick run, or all except those that must be named.
func Choose(names []string, quick bool) ([]Scenario, error) {
	all := Scenarios()
	known := make([]string, len(all))
	for i, s := range all {
		known[i] = s.Name
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown scenario %q: want %s", name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(all, func(s Scenario) bool {
		if len(names) > 0 {
			return !slices.Contains(names, s.Name)
		}
		return s.onlyByName || quick && !s.quick
	}), nil
}
