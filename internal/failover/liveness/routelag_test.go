package liveness

import (
	"testing"
	"time"

	"vigil/connection"
)

func TestRouteLag(t *testing.T) {
	start := time.Unix(100, 0)
	for _, c := range []struct {
		name     string
		seconds  string // in each one, a PING is answered (.), or the server is silent (s)
		lagSince int    // in seconds; -1 for no lag
	}{
		{"no silence", ".....", -1},
		{"during a silence", "...ss", 2},
		{"before the first PONG", "ss", 0},
		{"as long again, and the time for new routes", "...ss......", 2},
		{"after that", "...ss.......", -1},
		{"a second silence continues the first", "...ss..s.........", 2},
		{"a later silence does not", "...ss.......s.", 11},
	} {
		var r routeLag
		for i, state := range c.seconds {
			now := start.Add(time.Duration(i) * time.Second)
			if state == 's' {
				r.addSilence(now)
			} else {
				r.addAnswer(Answer{Sent: now, At: now})
			}
		}
		var want time.Time
		if c.lagSince >= 0 {
			want = start.Add(time.Duration(c.lagSince) * time.Second)
		}
		if !r.since.Equal(want) {
			t.Errorf("%s: the routes lag since %v, want %v", c.name, r.since, want)
		}
	}
}

func TestFrequentSilencesHaveALimitedLag(t *testing.T) {
	var r routeLag
	now := time.Unix(100, 0)
	for range 1000 {
		r.addSilence(now)
		for range 3 {
			now = now.Add(time.Second)
			r.addAnswer(Answer{Sent: now, At: now})
		}
	}
	if lag := now.Sub(r.since); lag != silentMemory {
		t.Errorf("the lag is %v", lag)
	}
}

func TestWindowIncludesRouteLag(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for _, c := range []struct {
		name     string
		outage   Outage
		from, to time.Time
	}{
		{"a single server has no routes", Outage{}, at(10), at(12)},
		{"a failover", Outage{HasPeers: true}, at(5), at(12).Add(SubscriptionSpread)},
		{"a connection that survives", Outage{HasPeers: true, IsRevived: true}, at(10), at(14).Add(SubscriptionSpread)},
		{"a second line from before the silence", Outage{HasPeers: true, IsCovered: true, CoveredSince: at(4)}, at(12), at(12)},
		{"a later second line", Outage{HasPeers: true, IsCovered: true, CoveredSince: at(6)}, at(5), at(6).Add(SubscriptionSpread)},
	} {
		o := c.outage
		o.HasSubs = true
		o.RoutesLagSince, o.From, o.To = at(5), at(10), at(12)
		var e connection.Event
		o.Describe(&e)
		if !e.DeafFrom.Equal(c.from) || !e.DeafTo.Equal(c.to) {
			t.Errorf("%s: deaf from %v to %v", c.name, e.DeafFrom, e.DeafTo)
		}
	}
}

func TestCoveredMoveNamesEarlierSilentServers(t *testing.T) {
	now := time.Unix(1000, 0)
	var silent SilentServers
	silent.Add("forgotten", now.Add(-silentMemory))
	silent.Add("earlier", now.Add(-time.Minute))
	silent.Add("old", now)
	o := Outage{HasPeers: true, HasSubs: true, HasMoved: true, HasLeft: true, IsCovered: true, SilentServers: silent.Except("old", now)}
	e := connection.Event{Kind: connection.EventResumed, Server: "new"}
	o.Describe(&e)
	const want = "resumed: new: no message was missed, except perhaps from publishers at the old server or at earlier"
	if e.String() != want {
		t.Errorf("got %q", e)
	}
}

func TestSecondSilenceDoesNotShortenTheWaitForRoutes(t *testing.T) {
	const s = time.Second
	now := time.Now()
	for _, c := range []struct{ firstAgo, secondAgo, want time.Duration }{
		{20 * s, 3 * s, 20 * s},
		{3 * s, 20 * s, 20 * s}, // the sessions of a proxy report in any order
		{100 * s, 3 * s, time.Minute},
		{200 * s, 3 * s, 3 * s},
	} {
		var silent SilentServers
		silent.Add("a", now.Add(-c.firstAgo))
		silent.Add("a", now.Add(-c.secondAgo))
		if got := silent.RoutesBackAt("a", now).Sub(now); got != c.want+routeRecovery {
			t.Errorf("silences %v and %v ago: got %v, want %v", c.firstAgo, c.secondAgo, got, c.want+routeRecovery)
		}
	}
}
