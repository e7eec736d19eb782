package client

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// planned is a plan for a test. Times are in seconds since the loss.
type planned struct {
	plan
	t     *testing.T
	start time.Time
	rng   *rand.Rand
}

func newPlanned(t *testing.T, servers string) *planned {
	list, err := parseServers(servers)
	if err != nil {
		t.Fatal(err)
	}
	p := &planned{newPlan(list, backoff{base: DefaultRetryBase}), t, time.Now(), rand.New(rand.NewPCG(1, 2))}
	p.beginSearch(p.start, 0)
	return p
}

func (p *planned) at(s float64) time.Time {
	return p.start.Add(time.Duration(s * float64(time.Second)))
}

// want checks which server comes next, and that its time is between from and to.
func (p *planned) want(why, name string, from, to float64) {
	p.t.Helper()
	s, at, ok := p.next(false)
	if !ok || s.name != name || at.Before(p.at(from)) || at.After(p.at(to)) {
		p.t.Errorf("%s: %q after %v (%v), want %q after %v to %v s", why, s.name, at.Sub(p.start), ok, name, from, to)
	}
}

func TestPlanTriesOthersInParallel(t *testing.T) {
	p := newPlanned(t, "a,b,c")
	p.want("in the order given", "a", 0, 0)
	p.beginAttempt("a:4222", p.at(0))
	p.want("it has not answered", "b", 0.25, 0.25)
	p.tcpConnected()
	p.want("TCP has connected", "b", 1, 1)
	p.endAttempt("a:4222")
	p.failAttempt("a:4222", notListening, p.at(0.1), p.rng)
	p.want("it has failed", "b", 0, 0)
	p.beginAttempt("b:4222", p.at(0.1))
	p.beginAttempt("c:4222", p.at(0.35))
	p.want("all others have an attempt in progress", "a", 0.6, 0.6)
	p.markInUse("b:4222", 0)
	p.beginSearch(p.at(10), 0)
	p.want("the one that worked comes first", "b", 10, 10)
	p.moveLast("b:4222")
	p.want("one that has fallen silent comes last", "c", 10, 10)
}

func TestPlanLimitsAttempts(t *testing.T) {
	p := newPlanned(t, "a,b,c,d,e")
	for _, name := range []string{"a", "b", "c", "d"} {
		p.beginAttempt(name+":4222", p.start)
	}
	if s, _, ok := p.next(false); ok {
		t.Errorf("%s must be tried in addition to %d others", s.name, maxAttempts)
	}
}

// Fifty discovered servers cannot be reached. The client still soon tries the one that worked.
func TestPlanPrefersServerThatWorked(t *testing.T) {
	p := newPlanned(t, "a")
	p.markInUse("a:4222", 0)
	var silent []string
	for i := range 50 {
		silent = append(silent, "n"+strconv.Itoa(i))
	}
	p.discover(silent, server{address: "a:4222"}, p.rng)
	p.beginSearch(p.start, 0)
	now, tried := p.start, 0
	for now.Sub(p.start) < 3*time.Second {
		s, at, ok := p.next(false)
		if !ok {
			t.Fatalf("no server is tried after %v", now.Sub(p.start))
		}
		if at.After(now) {
			now = at
		}
		p.beginAttempt(s.address, now)
		if s.name == "a" {
			tried++
			p.endAttempt(s.address)
			p.failAttempt(s.address, notListening, now, p.rng)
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
		o        attemptResult
		times    int
		took     float64 // an attempt
		from, to float64 // the next attempt, counted from the end of the last
	}{
		{"no program listens there", notListening, 1, 0, 0.02, 0.05},
		{"no program has listened for long", notListening, 100, 0, 0.25, 0.7},
		{"no answer for the time of an attempt", noAnswer, 5, 2, -1.75, -1.4},
		{"no room", noRoom, 1, 0, 0.02, 0.05},
		{"no room for long", noRoom, 100, 0, 2, 4},
		{"too much to do", unfinished, 1, 2, 0, 1},
		{"still too much to do", unfinished, 5, 2, 0, 4},
		{"not let in", rejected, 1, 0, 0, 0.05},
		{"not let in for long", rejected, 100, 0, 0, 5},
	} {
		t.Run(tc.why, func(t *testing.T) {
			least, most := time.Hour, -time.Hour
			for seed := range uint64(200) {
				p := newPlanned(t, "a")
				p.rng = rand.New(rand.NewPCG(seed, 1))
				now := p.start
				var wait time.Duration
				for range tc.times {
					p.beginAttempt("a:4222", now)
					now = now.Add(time.Duration(tc.took * float64(time.Second)))
					p.endAttempt("a:4222")
					p.failAttempt("a:4222", tc.o, now, p.rng)
					_, at, _ := p.next(false)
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
		p.beginAttempt("a:4222", now)
		now = now.Add(2 * time.Second)
		p.endAttempt("a:4222")
		p.failAttempt("a:4222", noAnswer, now, p.rng)
	}
	p.beginAttempt("a:4222", now)
	p.endAttempt("a:4222")
	p.failAttempt("a:4222", notListening, now, p.rng)
	if _, at, _ := p.next(false); at.Sub(now) > DefaultRetryBase {
		t.Errorf("asked again after %v", at.Sub(now))
	}
}

func TestPlanOnce(t *testing.T) {
	p := newPlanned(t, "a,b")
	var tried []string
	for {
		s, at, ok := p.next(true)
		if !ok {
			break
		}
		tried = append(tried, s.name)
		p.beginAttempt(s.address, at)
		p.endAttempt(s.address)
		p.failAttempt(s.address, notListening, at, p.rng)
	}
	if !slices.Equal(tried, []string{"a", "b"}) {
		t.Errorf("tried %q", tried)
	}
}

func TestPlanDiscoversServers(t *testing.T) {
	p := newPlanned(t, "u:p@a,v:q@b,c")
	by := func(name string) server { return p.entries[p.index(name+":4222")].server }
	step := func(why, want string) {
		t.Helper()
		var names []string
		for _, e := range p.entries {
			names = append(names, strings.TrimSuffix(e.address, ":4222"))
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: %s, want %s", why, got, want)
		}
	}
	p.discover([]string{"d:4222", "a:4222", "bad url", "d"}, by("a"), p.rng)
	step("announced ones are added once", "a b c d")
	if d := p.entries[3]; d.user != "u" || d.pass != "p" {
		t.Errorf("announced server has credentials %+v, want those for the one that announced it", d)
	}
	fail := func(name string, times int) {
		for range times {
			p.beginAttempt(name+":4222", p.start)
			p.endAttempt(name + ":4222")
			p.failAttempt(name+":4222", notListening, p.start, p.rng)
		}
	}
	fail("d", 100)
	fail("a", 1)
	p.discover(nil, by("a"), p.rng)
	step("one that fails is not forgotten: all may be away", "b c d a")
	p.discover([]string{"e"}, by("d"), p.rng)
	step("one that is not announced any more stays while it is in use", "b c d a e")
	p.discover([]string{"f"}, by("a"), p.rng)
	step("those not announced any more are forgotten, given ones are not", "b c a f")
	p.discover([]string{"f", "g"}, by("b"), p.rng)
	p.discover([]string{"f", "g", "h"}, by("g"), p.rng)
	step("another cluster announces others", "b c a f g h")
	if h := p.entries[5]; h.user != "v" || h.pass != "q" {
		t.Errorf("a server of another cluster has credentials %+v, want those for that cluster", h)
	}
	p.ignoreDiscovered = true
	p.discover([]string{"g"}, by("a"), p.rng)
	step("announced servers are passed over if so wanted", "b c a f g h")
}

// Clients that lost the same server do not all reconnect at the same moment, whenever it comes back.
func TestWaitsOfManyClients(t *testing.T) {
	w := backoff{base: DefaultRetryBase}
	rng := rand.New(rand.NewPCG(3, 4))
	const clients, bucket = 10_000, 50 * time.Millisecond
	for _, up := range []time.Duration{500 * time.Millisecond, 2 * time.Second, 10 * time.Second, time.Minute} {
		buckets := make([]int, 1)
		for range clients {
			at := w.waitAfterLoss(0, rng)
			for n := 1; at < up; n++ { // refused, at once
				at += w.retryWait(notListening, at, n, rng)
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
	w := backoff{base: 10 * time.Millisecond, cap: 20 * time.Millisecond}
	for range 1000 {
		for _, o := range []attemptResult{noAnswer, notListening, unfinished, rejected} {
			if d := w.retryWait(o, time.Hour, 100, rng); d > w.cap {
				t.Fatalf("outcome %d: %v", o, d)
			}
		}
		if d := w.waitAfterLoss(100, rng); d > w.cap {
			t.Fatalf("after a loss: %v", d)
		}
	}
}

func TestPlanNamesEachServerOnce(t *testing.T) {
	if p := newPlanned(t, "a,a,b,a:4222"); p.len() != 2 {
		t.Errorf("%d servers, want 2", p.len())
	}
}

// The user gives two logins for the same server, for the time in which a password is changed.
func TestPlanTriesEachLogin(t *testing.T) {
	p := newPlanned(t, "u:old@a,u:new@a,u:old@a")
	for _, once := range []bool{true, false} {
		p.beginSearch(p.start, 0)
		for _, want := range []string{"old", "new"} {
			s, at, ok := p.next(once)
			if !ok || s.pass != want {
				t.Fatalf("once %v: %v with %q, want %q", once, ok, s.pass, want)
			}
			p.beginAttempt(s.address, at)
			p.endAttempt(s.address)
			p.failAttempt(s.address, rejected, at, p.rng)
		}
		if s, _, ok := p.next(once); ok == once {
			t.Errorf("once %v: then %v with %q", once, ok, s.pass)
		}
	}
}

// Under some suffixes, such as co.uk, anyone can register a name.
func TestNeighbours(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		want bool
	}{
		{"n1.example.com", "N2.example.com", true},
		{"nats-0.nats.default.svc.cluster.local", "nats-1.nats.default.svc.cluster.local", true},
		{"n1.example.com", "n1.example.org", false},
		{"example.com", "other.com", false},
		{"acme.co.uk", "other.co.uk", false},
		{"acme.duckdns.org", "other.duckdns.org", false},
		{"10.0.0.1", "10.0.0.2", true},
		{"192.0.2.1", "192.0.2.2", false},
		{"10.0.0.1", "192.0.2.2", false},
		{"192.0.2.2", "10.0.0.1", false},
	} {
		if got := haveSameOwner(tc.a, tc.b); got != tc.want {
			t.Errorf("%s and %s: %v", tc.a, tc.b, got)
		}
	}
}

// After minutes of refused logins, the client does not make the server check a password every second.
func TestRefusedLoginsAreRetriedSlowly(t *testing.T) {
	p := newPlanned(t, "a")
	now, attempts := p.start, 0
	for now.Before(p.at(3600)) {
		_, at, _ := p.next(false)
		now = at
		p.beginAttempt("a:4222", now)
		p.endAttempt("a:4222")
		p.failAttempt("a:4222", rejected, now, p.rng)
		attempts++
	}
	if most := 3600/5 + 400; attempts > most {
		t.Errorf("%d attempts in an hour, want %d at most", attempts, most)
	}
}

func TestLatenessAlike(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		late, before time.Duration
		want         bool
	}{{300 * ms, 302 * ms, true}, {300 * ms, 0, false}, {300 * ms, 400 * ms, false}, {2000 * ms, 1950 * ms, true}, {52 * ms, 55 * ms, true}} {
		if got := isSameLateness(tc.late, tc.before); got != tc.want {
			t.Errorf("%v after %v: %v", tc.late, tc.before, got)
		}
	}
}
