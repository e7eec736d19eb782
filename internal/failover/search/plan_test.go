package search

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// planned is a plan for a test. Times are in seconds since the loss.
type planned struct {
	*Plan
	targets []Target
	t       *testing.T
	start   time.Time
}

func newPlanned(t *testing.T, servers string) *planned {
	p := &planned{t: t, start: time.Now()}
	p.Plan = NewPlan(Request{}, Timing{Base: DefaultBase}, p.start, rand.New(rand.NewPCG(1, 2)))
	for name := range strings.SplitSeq(servers, ",") {
		p.targets = append(p.targets, Target{Address: name})
	}
	return p
}

func (p *planned) at(s float64) time.Time {
	return p.start.Add(time.Duration(s * float64(time.Second)))
}

// want checks which server comes next, and that its time is between from and to.
func (p *planned) want(why, name string, from, to float64) {
	p.t.Helper()
	s, at, ok := p.Next(p.targets)
	if !ok || s.Address != name || at.Before(p.at(from)) || at.After(p.at(to)) {
		p.t.Errorf("%s: %q after %v (%v), want %q after %v to %v s", why, s.Address, at.Sub(p.start), ok, name, from, to)
	}
}

func TestPlanTriesOthersInParallel(t *testing.T) {
	p := newPlanned(t, "a,b,c")
	p.want("in the order given", "a", 0, 0)
	p.Begin("a", p.at(0))
	p.want("it has not answered", "b", 0.25, 0.25)
	p.Connected()
	p.want("TCP has connected", "b", 1, 1)
	p.Fail("a", NotListening, p.at(0.1))
	p.want("it has failed", "b", 0, 0)
	p.Begin("b", p.at(0.1))
	p.Begin("c", p.at(0.35))
	p.want("all others have an attempt in progress", "a", 0.6, 0.6)
}

func TestPlanLimitsAttempts(t *testing.T) {
	p := newPlanned(t, "a,b,c,d,e")
	for _, name := range []string{"a", "b", "c", "d"} {
		p.Begin(name, p.start)
	}
	if s, _, ok := p.Next(p.targets); ok {
		t.Errorf("%s must be tried in addition to %d others", s.Address, MaxAttempts)
	}
}

// Fifty discovered servers cannot be reached. The client still soon tries the one that worked.
func TestPlanPrefersServerThatWorked(t *testing.T) {
	p := newPlanned(t, "a")
	p.targets[0].HasWorked = true
	for i := range 50 {
		p.targets = append(p.targets, Target{Address: strconv.Itoa(i)})
	}
	now, tried := p.start, 0
	for now.Sub(p.start) < 3*time.Second {
		s, at, ok := p.Next(p.targets)
		if !ok {
			t.Fatalf("no server is tried after %v", now.Sub(p.start))
		}
		if at.After(now) {
			now = at
		}
		p.Begin(s.Address, now)
		if s.Address == "a" {
			tried++
			p.Fail(s.Address, NotListening, now)
		}
	}
	if tried < 6 {
		t.Errorf("the server that worked was tried %d times in 3 s", tried)
	}
}

// The wait before the next attempt depends on the results of the earlier ones.
func TestPlanWaits(t *testing.T) {
	for _, tc := range []struct {
		why      string
		o        Outcome
		times    int
		took     float64 // an attempt
		from, to float64 // the next attempt, counted from the end of the last
	}{
		{"no program listens there", NotListening, 1, 0, 0.02, 0.05},
		{"no program has listened for long", NotListening, 100, 0, 0.25, 0.7},
		{"no answer for the time of an attempt", NoAnswer, 5, 2, -1.75, -1.4},
		{"no INFO for the time of an attempt", NoInfo, 5, 2, -1.75, -1.4},
		{"no room", NoRoom, 1, 0, 0.02, 0.05},
		{"no room for long", NoRoom, 100, 0, 2, 4},
		{"too much to do", Unfinished, 1, 2, 0, 1},
		{"still too much to do", Unfinished, 5, 2, 0, 4},
		{"not let in", Rejected, 1, 0, 0, 0.05},
		{"not let in again", Rejected, 2, 0, 1.5, 3.01},
		{"not let in for long", Rejected, 200, 0, 3, 6},
	} {
		t.Run(tc.why, func(t *testing.T) {
			least, most := time.Hour, -time.Hour
			for seed := range uint64(200) {
				p := newPlanned(t, "a")
				p.rng = rand.New(rand.NewPCG(seed, 1))
				now := p.start
				var wait time.Duration
				for range tc.times {
					p.Begin("a", now)
					now = now.Add(time.Duration(tc.took * float64(time.Second)))
					p.Fail("a", tc.o, now)
					_, at, _ := p.Next(p.targets)
					wait = at.Sub(now)
					now = now.Add(max(0, wait))
				}
				least, most = min(least, wait), max(most, wait)
			}
			if least.Seconds() < tc.from || most.Seconds() > tc.to || most.Seconds() < tc.from+(tc.to-tc.from)/3 {
				t.Errorf("waits from %v to %v, want %v to %v s", least, most, tc.from, tc.to)
			}
		})
	}
}

// If a host did not answer and now refuses connections, its server will soon be back. It is tried again
// as soon as after a loss.
func TestPlanRetriesSoonWhenTheHostIsBack(t *testing.T) {
	p := newPlanned(t, "a")
	now := p.start
	for range 20 {
		p.Begin("a", now)
		now = now.Add(2 * time.Second)
		p.Fail("a", NoAnswer, now)
	}
	p.Begin("a", now)
	p.Fail("a", NotListening, now)
	if _, at, _ := p.Next(p.targets); at.Sub(now) > DefaultBase {
		t.Errorf("asked again after %v", at.Sub(now))
	}
}

func TestPlanOnce(t *testing.T) {
	p := newPlanned(t, "a,b")
	p.request.Once, p.targets[1].OtherLogins = true, 1
	var tried []string
	for {
		s, at, ok := p.Next(p.targets)
		if !ok {
			break
		}
		tried = append(tried, s.Address)
		p.Begin(s.Address, at)
		p.Fail(s.Address, Rejected, at)
	}
	if !slices.Equal(tried, []string{"a", "b", "b"}) {
		t.Errorf("tried %q", tried)
	}
}

// Clients that lost the same server do not all reconnect at the same moment, whenever it comes back.
func TestWaitsOfManyClients(t *testing.T) {
	w := Backoff{Base: DefaultBase}
	rng := rand.New(rand.NewPCG(3, 4))
	const clients, bucket = 10_000, 50 * time.Millisecond
	for _, up := range []time.Duration{500 * time.Millisecond, 2 * time.Second, 10 * time.Second, time.Minute} {
		buckets := make([]int, 1)
		for range clients {
			at := w.waitAfterLoss(0, rng)
			for n := 1; at < up; n++ { // refused, at once
				at += w.retryWait(NotListening, at, n, rng)
			}
			k := int((at - up) / bucket)
			for len(buckets) <= k {
				buckets = append(buckets, 0)
			}
			buckets[k]++
		}
		mean := float64(clients) / float64(len(buckets))
		if peak := float64(slices.Max(buckets)); peak > 2.5*mean || len(buckets) < 8 {
			t.Errorf("back after %v: %v, the most are %.1f times the mean", up, buckets, peak/mean)
		}
	}
}

func TestWaitsAsSetByTheUser(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	w := Backoff{Base: 10 * time.Millisecond, Cap: 20 * time.Millisecond}
	for range 1000 {
		for _, o := range []Outcome{NoAnswer, NotListening, Unfinished, Rejected} {
			if d := w.retryWait(o, time.Hour, 100, rng); d > w.Cap {
				t.Fatalf("outcome %d: %v", o, d)
			}
		}
		if d := w.waitAfterLoss(100, rng); d > w.Cap {
			t.Fatalf("after a loss: %v", d)
		}
	}
}

// After minutes of refused logins, the client does not make the server check a password every second.
func TestRefusedLoginsAreRetriedSlowly(t *testing.T) {
	p := newPlanned(t, "a")
	now, attempts := p.start, 0
	for now.Before(p.at(3600)) {
		_, at, _ := p.Next(p.targets)
		now = at
		p.Begin("a", now)
		p.Fail("a", Rejected, now)
		attempts++
	}
	if most := 3600/5 + 400; attempts > most {
		t.Errorf("%d attempts in an hour, want %d at most", attempts, most)
	}
}

// The longest wait depends on the work that an attempt costs the server, and on how urgent the search is.
func TestLongestWaits(t *testing.T) {
	for _, tc := range []struct {
		reason  Reason
		outcome Outcome
		seconds float64
	}{
		{ForLoss, NotListening, 2}, {ForLoss, NoInfo, 2}, {ForLoss, NoRoom, 4}, {ForLoss, Rejected, 6},
		{ForLoss, Unfinished, 15}, {ForLoss, UnfinishedTLS, 15},
		{ForAlways, Unsuitable, 30}, {ForAlways, Rejected, 30}, {ForMove, Unsuitable, 2},
	} {
		p := newPlanned(t, "a")
		p.request.Reason = tc.reason
		longest := 0.0
		for now := p.start; now.Before(p.at(3600)); {
			p.Begin("a", now)
			p.Fail("a", tc.outcome, now)
			_, at, _ := p.Next(p.targets)
			longest, now = max(longest, at.Sub(now).Seconds()), at
		}
		if longest > tc.seconds || longest < 0.9*tc.seconds {
			t.Errorf("%+v: the longest wait is %.1f s", tc, longest)
		}
	}
}

func TestNewServerEndsTheWaitAtALoadBalancer(t *testing.T) {
	p := newPlanned(t, "balancer")
	for range 20 {
		p.Begin("balancer", p.start)
		p.Fail("balancer", Unsuitable, p.start)
	}
	p.want("it leads only to the own server", "balancer", 0.001, 30)
	p.targets = append(p.targets, Target{Address: "new"})
	p.want("the cluster has grown", "balancer", 0, 0)
}

func TestFirstWait(t *testing.T) {
	usual := Timing{Base: DefaultBase, Spread: MoveSpread}
	for _, tc := range []struct {
		why     string
		request Request
		timing  Timing
		limit   time.Duration
	}{
		{"at the start", Request{Reason: ForStart}, usual, 0},
		{"after a loss", Request{Reason: ForLoss}, usual, DefaultBase},
		{"after two short connections", Request{Reason: ForLoss, ShortLived: 2}, usual, 16 * DefaultBase},
		{"all clients must move", Request{Reason: ForMove}, usual, DefaultBase + MoveSpread},
		{"a move without a spread", Request{Reason: ForMove}, Timing{Backoff: usual.Backoff}, DefaultBase},
	} {
		now, rng := time.Unix(1, 0), rand.New(rand.NewPCG(1, 2))
		var longest time.Duration
		for range 200 {
			_, at, _ := NewPlan(tc.request, tc.timing, now, rng).Next([]Target{{Address: "a"}})
			longest = max(longest, at.Sub(now))
		}
		if longest > tc.limit || longest < tc.limit*9/10 {
			t.Errorf("%s: the longest wait is %v, want nearly %v", tc.why, longest, tc.limit)
		}
	}
}

func TestServerThatWorkedComesFirst(t *testing.T) {
	p := newPlanned(t, "a,b")
	p.targets[1].HasWorked = true
	p.want("both are due", "b", 0, 0)
}

func TestNamesOfOneAddressTakeTurns(t *testing.T) {
	p := newPlanned(t, "a,a")
	p.targets[0].URL, p.targets[1].URL = &url.URL{Host: "one"}, &url.URL{Host: "two"}
	for i, want := range []string{"one", "two", "one"} {
		next, at, _ := p.Next(p.targets)
		if next.URL.Host != want {
			t.Errorf("attempt %d uses the name %s, want %s", i, next.URL.Host, want)
		}
		p.Begin("a", at)
		p.Fail("a", Rejected, at)
	}
}

func TestLateLoginCountsForTheLimit(t *testing.T) {
	p := newPlanned(t, "a,b,c,d,e")
	for _, name := range []string{"a", "b", "c", "d"} {
		p.Begin(name, p.start)
	}
	p.Fail("a", NoInfo, p.at(2))
	p.want("a is late", "e", 0.25, 0.25)
	p.resume("a", p.start)
	if s, _, ok := p.Next(p.targets); ok {
		t.Errorf("%s is tried in addition to %d others", s.Address, MaxAttempts)
	}
}
