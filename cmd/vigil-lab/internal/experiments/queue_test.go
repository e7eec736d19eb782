//go:build slow

package experiments

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// A message is lost if the broker has confirmed it and no member has received it.
func TestMeasureQueue(t *testing.T) {
	began := time.Now()
	// Ten messages a second are published, from the power loss on. Message 0 is older than the run. The members receive some of them.
	measure := func(taken int, received ...int) Loss {
		members := []*lab.ClientProcess{{}, {}}
		for k, n := range received {
			member := members[k%2]
			member.Trace.Events = append(member.Trace.Events, lab.Event{Kind: lab.EventReceived, N: n})
		}
		for n := range taken {
			members[0].Trace.Taken = append(members[0].Trace.Taken, lab.Number{N: n, At: began.Add(time.Duration(n-1) * 100 * time.Millisecond)})
		}
		members[0].Trace.Taken[0].At = began.Add(-queueHealthy - time.Millisecond)
		members[0].Trace.Began, members[0].Trace.End = began, began.Add(10*time.Second)
		return Queue{Window: 10 * time.Second, Interval: 100 * time.Millisecond}.measure(lab.NATSServer, members)
	}
	l := measure(8, 1, 2, 3, 4, 4, 6, 7)
	if l.Taken != 7 || l.Lost != 1 || l.Twice != 1 || l.LastLostMS == nil || *l.LastLostMS != 400 || l.StillLosing || l.ComputedMS != nil {
		t.Errorf("one lost, one received twice: %+v", l)
	}
	l = measure(4, 1, 2, 3)
	if l.Taken != 3 || l.Lost != 0 || l.LastLostMS != nil || l.sentence() != "nats-server lost nothing" {
		t.Errorf("nothing lost: %+v", l)
	}
	l = measure(100)
	if l.Lost != 99 || !l.StillLosing || *l.ComputedMS != 360_000 || *l.ComputedLost != 1800 {
		t.Errorf("all lost: %+v", l)
	}
}

func TestQueueVerdict(t *testing.T) {
	vigil := func(lastMS int64, twice int) []Loss {
		return []Loss{{Broker: lab.Vigil, Lost: 5, LastLostMS: &lastMS, Twice: twice}, {Broker: lab.NATSServer, Lost: 100, LastLostMS: new(int64(60_000))}}
	}
	late := (vigilMaxLosing + 2*lab.EventSlack).Milliseconds()
	for name, c := range map[string]struct {
		losses []Loss
		kept   bool
	}{
		"kept":      {vigil(1500, 0), true},
		"late":      {vigil(late, 0), false},
		"twice":     {vigil(1500, 1), false},
		"no vigil":  {vigil(1500, 0)[1:], false},
		"none lost": {[]Loss{{Broker: lab.Vigil}}, true},
	} {
		if err := QueueVerdict(c.losses); (err == nil) != c.kept {
			t.Errorf("%s: verdict %v", name, err)
		}
	}
}

// The last line is a sentence about both brokers.
func TestWriteLosses(t *testing.T) {
	var out bytes.Buffer
	WriteLosses(&out, []Loss{
		{Broker: lab.Vigil, Mode: fault.PacketsDropped, Taken: 1300, Lost: 8, LastLostMS: new(int64(1640))},
		{
			Broker: lab.NATSServer, Taken: 1300, Lost: 300, LastLostMS: new(int64(59_900)), WindowS: 60,
			StillLosing: true, ComputedMS: new(int64(360_000)), ComputedLost: new(1800),
		},
	})
	for _, want := range []string{
		"1.640 s", "still losing", "1800 in 360 s",
		"vigil lost 8 messages, the last one 1.6 s after the member's host lost power; nats-server lost 300 messages in 60 s and continues.\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
}
