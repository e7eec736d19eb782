package search

import (
	"container/heap"
	"math/rand/v2"
	"testing"
	"time"
)

// crowdModel is a restarted server whose INFO is prompt, but whose key is slow. Like nats-server, it signs for clients
// that have left, too.
type crowdModel struct {
	clients int
	perSign time.Duration // the server signs for one handshake at a time, in the order of arrival
	// closesInTime is set if the server closes a connection at modelTLSTimeout. Otherwise it does so after the signature.
	closesInTime bool
}

// modelTLSTimeout is the time after which a handshake fails at the server.
const modelTLSTimeout = 2 * time.Second

// modelAttempts is a heap of the clients' next attempts.
type modelAttempts []modelAttempt

type modelAttempt struct {
	at   time.Time
	plan *Plan
}

func (h modelAttempts) Len() int           { return len(h) }
func (h modelAttempts) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h modelAttempts) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *modelAttempts) Push(x any)        { *h = append(*h, x.(modelAttempt)) }
func (h *modelAttempts) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// run returns the time from the server's start until all clients are back, but at most two minutes.
func (m crowdModel) run(seed uint64) time.Duration {
	const address = "a"
	rng, lost := rand.New(rand.NewPCG(seed, 1)), time.Unix(1, 0)
	started := lost.Add(time.Second)
	var attempts modelAttempts
	planNext := func(p *Plan) {
		_, at, _ := p.Next([]Target{{Address: address}})
		heap.Push(&attempts, modelAttempt{at, p})
	}
	for range m.clients {
		planNext(NewPlan(Request{Reason: ForLoss}, Timing{Base: DefaultBase}, lost, rng))
	}
	signed := started // when the server has signed for all handshakes so far
	for len(attempts) > 0 && signed.Sub(started) < 2*time.Minute {
		a := heap.Pop(&attempts).(modelAttempt)
		a.plan.Begin(address, a.at)
		result, took := NotListening, time.Duration(0)
		if !a.at.Before(started) {
			signed = a.at.Add(max(signed.Sub(a.at), 0) + m.perSign)
			if signed.Sub(a.at) <= modelTLSTimeout {
				continue
			}
			result, took = UnfinishedTLS, min(signed.Sub(a.at), a.plan.timeouts(address, false).login)
			if m.closesInTime {
				took = modelTLSTimeout
			}
		}
		a.plan.Fail(address, result, a.at.Add(took))
		planNext(a.plan)
	}
	return signed.Sub(started)
}

// 1,200 clients are back within three times the time that the server needs for their handshakes. Fewer clients are not slower.
func TestCrowdComesBack(t *testing.T) {
	const limit = 3 * 1200 * time.Second / 160
	for _, clients := range []int{100, 400, 600, 900, 1200} {
		for _, closesInTime := range []bool{false, true} {
			m := crowdModel{clients: clients, perSign: time.Second / 160, closesInTime: closesInTime}
			var longest time.Duration
			for seed := range uint64(5) {
				longest = max(longest, m.run(seed))
			}
			first := time.Duration(clients) * m.perSign
			t.Logf("%+v: first connected in %v, back after %v", m, first, longest.Round(100*time.Millisecond))
			if longest > limit {
				t.Errorf("%+v: back after %v, want at most %v", m, longest, limit)
			}
		}
	}
}

// Only repeated TLS handshakes that do not finish are treated as a crowd.
func TestSingleClientComesBackSoon(t *testing.T) {
	for _, tc := range []struct {
		why     string
		results []Outcome
		longest time.Duration
	}{
		{"one handshake", []Outcome{UnfinishedTLS}, time.Second},
		{"a server that pauses in a handshake", []Outcome{UnfinishedTLS, NoInfo, NoInfo}, time.Second},
		{"one handshake after a pause", []Outcome{NoInfo, UnfinishedTLS}, time.Second},
		{"a restart between two handshakes", []Outcome{UnfinishedTLS, NotListening, UnfinishedTLS}, time.Second},
		{"logins without TLS", []Outcome{Unfinished, Unfinished}, time.Second},
	} {
		p := newPlanned(t, "a")
		for range 100 {
			p.Plan = NewPlan(p.request, p.timing, p.start, p.rng)
			for _, result := range tc.results {
				p.Begin("a", p.start)
				p.Fail("a", result, p.start)
			}
			p.want(tc.why, "a", 0, tc.longest.Seconds())
		}
	}
}
