package detectorsim

//vigil:pure

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// Model describes a network, and the pauses of the two processes at its ends.
type Model struct {
	Name, About string

	network func(r *rand.Rand) network
	// datagrams is set if probes are datagrams, and not data in a TCP connection. So they are lost
	// independently.
	datagrams bool

	// pausesEvery is the average time between two pauses of the detector's process. 0 means that it
	// never pauses.
	pausesEvery time.Duration
	pauseLength distribution

	// The sizes of a probe and of an answer, as Ethernet frames.
	probeBytes, answerBytes int
}

const (
	// A PING or PONG has 72 bytes, in TCP over IPv4 with timestamps. The acknowledgement of the
	// PONG has 66.
	streamProbe, streamAnswer = 72, 72 + 66
	// A probe of package heartbeat/udp has 58 bytes, and so has its answer.
	datagramProbe, datagramAnswer = 58, 58
)

// noEpisodes returns episodes that never happen, for example for a model without pauses.
func noEpisodes() episodes { return episodes{start: never, end: never} }

const ms = time.Millisecond

// Models returns all models.
func Models() []Model {
	var all []Model
	for _, percent := range []int{0, 1, 5, 10, 20, 30} {
		all = append(all, lossyDatagrams(percent))
	}
	for _, percent := range []int{0, 1, 5, 10, 20, 30} {
		all = append(all, lossyStream(percent))
	}
	const roundTrip = 50 * ms
	return append(all,
		delayed("delay-constant", "each round trip takes 50 ms", constant(roundTrip)),
		delayed("delay-exponential", "round trips are exponential, 50 ms on average", exponential(roundTrip)),
		delayed("delay-lognormal", "round trips are log-normal, median 50 ms, sigma 1: one in 700 takes 1 s", logNormal(roundTrip, 1)),
		delayed("delay-pareto", "round trips have a Pareto tail, at least 20 ms, alpha 2: one in 2500 takes 1 s", pareto(20*ms, 2)),
		delayed("jitter", "round trips are evenly distributed from 50 to 250 ms", uniform(50*ms, 250*ms)),
		Model{Name: "loss-bursts", About: "datagrams; once a minute, for 300 ms on average, half of the packets are lost each way (Gilbert–Elliott)",
			network: func(r *rand.Rand) network {
				return &datagrams{rng: r, loss: 0.005, roundTrip: exponential(20 * ms), pauses: noEpisodes(),
					lossPeriods: newEpisodes(r, time.Minute, exponential(300*ms)), periodLoss: 0.5}
			}, datagrams: true, probeBytes: datagramProbe, answerBytes: datagramAnswer},
		Model{Name: "congestion", About: "ten times a day, for a minute, answers wait 1 to 4 s behind data, which arrives every 50 ms",
			network: func(r *rand.Rand) network {
				return &congestion{rng: r, roundTrip: 20 * ms, periods: newEpisodes(r, day/10, constant(time.Minute)),
					queueDelay: uniform(time.Second, 4*time.Second), interval: 50 * ms}
			}, probeBytes: streamProbe, answerBytes: streamAnswer},
		Model{Name: "local-pauses", About: "our own process pauses ten times a day for 1 s",
			network:     func(r *rand.Rand) network { return newStream(r, 0, 20*ms, noEpisodes()) },
			pausesEvery: day / 10, pauseLength: constant(time.Second), probeBytes: streamProbe, answerBytes: streamAnswer},
		Model{Name: "local-pauses-long", About: "our own process pauses ten times a day for 1 to 60 s",
			network:     func(r *rand.Rand) network { return newStream(r, 0, 20*ms, noEpisodes()) },
			pausesEvery: day / 10, pauseLength: uniform(time.Second, time.Minute), probeBytes: streamProbe, answerBytes: streamAnswer},
		Model{Name: "peer-pauses", About: "the peer pauses every 10 min for 200 ms on average, as for a garbage collection",
			network: func(r *rand.Rand) network {
				return newStream(r, 0, 20*ms, newEpisodes(r, 10*time.Minute, exponential(200*ms)))
			}, probeBytes: streamProbe, answerBytes: streamAnswer},
	)
}

// FindModel returns the model with a name.
func FindModel(name string) (Model, bool) {
	for _, m := range Models() {
		if m.Name == name {
			return m, true
		}
	}
	return Model{}, false
}

func lossyDatagrams(percent int) Model {
	return Model{
		Name:  fmt.Sprintf("datagram-%d%%", percent),
		About: fmt.Sprintf("%d %% of datagrams are lost each way, independently; round trips are exponential, 20 ms on average", percent),
		network: func(r *rand.Rand) network {
			return &datagrams{rng: r, loss: float64(percent) / 100, roundTrip: exponential(20 * ms), lossPeriods: noEpisodes(), pauses: noEpisodes()}
		},
		datagrams: true, probeBytes: datagramProbe, answerBytes: datagramAnswer,
	}
}

func lossyStream(percent int) Model {
	return Model{
		Name:       fmt.Sprintf("stream-%d%%", percent),
		About:      fmt.Sprintf("%d %% of a TCP connection's packets are lost each way; round trip 20 ms", percent),
		network:    func(r *rand.Rand) network { return newStream(r, float64(percent)/100, 20*ms, noEpisodes()) },
		probeBytes: streamProbe, answerBytes: streamAnswer,
	}
}

func delayed(name, about string, roundTrip distribution) Model {
	return Model{Name: name, About: "datagrams; " + about,
		network: func(r *rand.Rand) network {
			return &datagrams{rng: r, roundTrip: roundTrip, lossPeriods: noEpisodes(), pauses: noEpisodes()}
		},
		datagrams: true, probeBytes: datagramProbe, answerBytes: datagramAnswer}
}
