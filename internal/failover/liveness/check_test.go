package liveness

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

const never = 1000 * time.Hour

// line is a model of a connection. Its server answers every PING in order, until its process stops.
type line struct {
	Check
	start, now time.Time
	way        func() time.Duration // how long a PING and its PONG take
	stops      time.Duration        // when the process stops, never if it does not
	paused     time.Duration        // when this program stops for pause
	pause      time.Duration
	last       time.Time
	pings      []Answer
}

func newLine(way func() time.Duration) *line {
	l := &line{start: time.Now(), way: way, stops: never, paused: never}
	l.now, l.last = l.start, l.start
	l.Bound = heartbeat.Default().Bound()
	l.Restart(heartbeat.Default().Detector(l.start), l.start, false)
	return l
}

// until runs the check until d after the start, or until the connection is stale.
func (l *line) until(d time.Duration) *connection.Loss {
	for l.now.Sub(l.start) < d {
		f := ConnFacts{Now: l.now, Reading: true, Last: l.lastPing}
		for len(l.pings) > 0 && !l.pings[0].At.After(l.now) {
			l.last = l.pings[0].At
			f.Answers = append(f.Answers, l.pings[0])
			l.pings = l.pings[1:]
		}
		if f.LastByte, f.Unanswered = l.last, len(l.pings); f.Unanswered > 0 {
			f.Oldest = l.pings[0].Sent
		}
		next := l.Step(f)
		if next.Ping {
			at := l.now.Add(l.way())
			if n := len(l.pings); n > 0 && at.Before(l.pings[n-1].At) {
				at = l.pings[n-1].At
			}
			if at.Sub(l.start) >= l.stops {
				at = l.start.Add(never)
			}
			l.pings = append(l.pings, Answer{Sent: l.now, At: at})
		}
		if next.Loss != nil {
			return next.Loss
		}
		l.now = next.Next
		if at := l.now.Sub(l.start); at >= l.paused && at < l.paused+l.pause {
			l.now = l.start.Add(l.paused + l.pause)
		}
	}
	return nil
}

// On every line, a server that stops is detected within the bound after its last byte, and a server that answers in
// time is never reported. A pause of this program only delays the detection.
func TestServerStops(t *testing.T) {
	bound := heartbeat.Default().Bound()
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		random := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
		slowest := 1 + random(800*ms)
		l := newLine(func() time.Duration { return random(slowest) })
		l.stops = 10*time.Second + random(10*time.Second)
		if seed%2 == 1 {
			l.paused, l.pause = random(20*time.Second), random(10*time.Second)
		}
		loss := l.until(time.Minute)
		if loss == nil {
			t.Fatalf("seed %d: not detected", seed)
		}
		if l.now.Sub(l.start) < l.stops {
			t.Fatalf("seed %d: false alarm after %v: %v", seed, l.now.Sub(l.start), loss)
		}
		late := l.now.Sub(l.last) - bound
		if end := l.paused + l.pause; l.paused < l.now.Sub(l.start) { // counted from its end
			late = min(late, l.now.Sub(l.start)-end-bound)
		}
		if late > 0 {
			t.Fatalf("seed %d: %v after the last byte, late by %v (paused at %v for %v)", seed, l.now.Sub(l.last), late, l.paused, l.pause)
		}
	}
}

// If answers take longer than the bound, there are a few false losses at first, and later only rare ones.
func TestFalseAlarmsDoNotRepeat(t *testing.T) {
	for way, most := range map[time.Duration]int{2 * time.Second: maxAlarms + 12, 5 * time.Second: 40} {
		l := newLine(func() time.Duration { return way })
		alarms := 0
		for l.until(10*time.Minute) != nil {
			alarms++
			l.now = l.pings[0].At // the byte that shows that the verdict was wrong
			l.last = l.now
			l.Restart(heartbeat.Default().Detector(l.now), l.now, true)
		}
		if alarms < 1 || alarms > most {
			t.Errorf("answers take %v: %d wrong verdicts in 10 minutes", way, alarms)
		}
	}
}

// A PING that waits behind the client's own data cannot have an answer yet. If the server reads that data, it is alive.
func TestServerReadsOurData(t *testing.T) {
	type look struct{ acked, window, end int64 }
	for name, tc := range map[string]struct {
		looks [2]look
		known bool
		want  bool // the server is alive
	}{
		"it reads":                              {[2]look{{1000, 60000, 90000}, {9000, 60000, 90000}}, true, true},
		"it reads half":                         {[2]look{{1000, 60000, 90000}, {9000, 56000, 90000}}, true, true},
		"only its kernel takes data":            {[2]look{{1000, 60000, 90000}, {9000, 52100, 90000}}, true, false},
		"nothing is taken":                      {[2]look{{1000, 60000, 90000}, {1000, 60000, 90000}}, true, false},
		"it reads again after a full buffer":    {[2]look{{1000, 0, 90000}, {1000, 30000, 90000}}, true, true},
		"its kernel has the PING":               {[2]look{{1000, 60000, 9000}, {9000, 60000, 9000}}, true, false},
		"the PING waits for our kernel":         {[2]look{{1000, 60000, NotWritten}, {9000, 60000, NotWritten}}, true, true},
		"only our kernel tells, and takes data": {[2]look{{1000, 0, NotWritten}, {9000, 0, NotWritten}}, false, true},
		"only our kernel tells, and has it all": {[2]look{{1000, 0, 9000}, {9000, 0, 9000}}, false, false},
	} {
		start := time.Now()
		var c Check
		var last time.Time
		for i, k := range tc.looks {
			f := ConnFacts{Now: start.Add(time.Duration(i+1) * time.Second), LastByte: start, Reading: true, Sent: k.acked,
				TCP: connection.TCPEvidence{Known: tc.known, Acked: k.acked, SinceData: time.Duration(i+1) * time.Second}, Window: k.window,
				Unanswered: 1, OldestEnd: k.end}
			last = c.findSignOfLife(&f)
			c.lastSignOfLife = last
			c.lastStep = f.Now
		}
		want := start
		if tc.want {
			want = start.Add(time.Second) // the previous check: it was then at the earliest
		}
		if !last.Equal(want) {
			t.Errorf("%s: last sign %v after the last byte, want %v", name, last.Sub(start), want.Sub(start))
		}
	}
}

// While this program does not read, silence shows nothing about the server.
func TestReaderIsLate(t *testing.T) {
	now := time.Now()
	for name, tc := range map[string]struct {
		reading, writing, known bool
		unread                  int
		data, want              time.Duration // before now
	}{
		"nothing has arrived":                            {true, false, true, 0, time.Second, time.Second},
		"the kernel's clock is coarse":                   {true, false, true, 0, 990 * time.Millisecond, time.Second},
		"data has arrived, and the reader has no CPU":    {true, false, true, 6, 300 * time.Millisecond, 300 * time.Millisecond},
		"data waits while the reader handles other data": {false, false, true, 6, 300 * time.Millisecond, 0},
		"nothing waits for the reader":                   {false, false, true, 0, time.Second, time.Second},
		"the unread data is not known":                   {false, false, false, 0, 0, 0},
		"the reader waits for a blocked write":           {false, true, true, 6, time.Second, time.Second},
	} {
		f := ConnFacts{Now: now, LastByte: now.Add(-time.Second), Reading: tc.reading, Writing: tc.writing,
			TCP: connection.TCPEvidence{Known: tc.known, Unread: tc.unread, SinceData: tc.data}}
		if got := now.Sub(new(Check).findSignOfLife(&f)); got != tc.want {
			t.Errorf("%s: last sign %v ago, want %v", name, got, tc.want)
		}
	}
}

// A connection is also stale if the server sends data but does not receive ours.
func TestOurDataDoesNotArrive(t *testing.T) {
	now := time.Now()
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	for name, tc := range map[string]struct {
		oldest  time.Duration
		began   time.Duration
		unacked int
		backoff int
		many    int
		data    time.Duration    // when data arrived last
		want    connection.Cause // 0 if the connection is not stale
	}{
		"our data is lost":                               {3 * time.Second, time.Hour, 1, 3, 1, 0, connection.CauseUnheard},
		"nothing arrives either":                         {3 * time.Second, time.Hour, 1, 3, 1, 4 * time.Second, connection.CauseHostGone},
		"nothing arrived after the last acknowledgement": {3 * time.Second, time.Hour, 1, 3, 1, 2500 * time.Millisecond, connection.CauseHostGone},
		"a PONG waits behind messages":                   {3 * time.Second, time.Hour, 0, 0, 1, 0, 0},
		"it is not certain yet":                          {time.Second, time.Hour, 1, 3, 1, 0, 0},
		"the connection has just come back":              {time.Minute, time.Second, 1, 5, 1, 0, 0},
		"it answers no PING at all":                      {time.Hour, 2 * time.Hour, 0, 0, MaxUnanswered, 0, connection.CauseProtocol},
		"many callers of Flush wait for the first PONG":  {time.Second, time.Hour, 0, 0, MaxUnanswered, 0, 0},
	} {
		var c Check
		c.Restart(heartbeat.Default().Detector(ago(time.Millisecond)), ago(tc.began), false)
		c.upload.ackedAt = ago(2 * time.Second)
		d := c.Step(ConnFacts{Now: now, LastByte: now, Reading: true, Last: now, Unanswered: tc.many, Oldest: ago(tc.oldest),
			TCP: connection.TCPEvidence{Known: true, Unacked: tc.unacked, Backoff: tc.backoff, Retransmits: tc.backoff, SinceData: tc.data, SinceAck: 2 * time.Second}})
		if d.Loss == nil && tc.want != 0 || d.Loss != nil && d.Loss.Cause != tc.want {
			t.Errorf("%s: %v", name, d.Loss)
		}
	}
}

// Messages may be missed since the last answered PING. So while many messages arrive, there is a PING every 100 ms.
func TestPingsWhileDataArrives(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		received   int64
		unanswered int
		want       time.Duration // after the last PING
	}{{0, 0, 1800 * time.Millisecond}, {busyBytes - 1, 1, never}, {busyBytes, 1, busyInterval}, {busyBytes, maxBusyUnanswered, never}} {
		for _, early := range []time.Duration{1, 0} {
			c := Check{Bound: heartbeat.Default().Bound()}
			c.Restart(heartbeat.Default().Detector(now), now, false)
			d := c.Step(ConnFacts{Now: now, LastByte: now, Reading: true,
				Last: now.Add(early - tc.want), Oldest: now, Unanswered: tc.unanswered, Received: tc.received})
			if d.Ping != (early == 0 && tc.want < never) {
				t.Errorf("%+v, %v early: ping %t", tc, early, d.Ping)
			}
		}
	}
}

// fake is a connection whose PINGs get no PONG.
type fake struct {
	activity *Socket
	events   []connection.EventKind
	pings    int
}

func (f *fake) Detector() heartbeat.Detector {
	return heartbeat.Default().Detector(f.activity.LastHeard())
}
func (f *fake) Facts(time.Time) ConnFacts { return ConnFacts{Reading: true} }
func (f *fake) Apply(d Decision, _ time.Time) {
	if d.Ping {
		f.pings++
	}
	for _, e := range d.Events {
		f.events = append(f.events, e.Kind)
	}
}

// Run returns at the bound. After a byte has arrived, it can watch the same connection again.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{activity: NewSocket(nil, Suspended)}
		w := Watcher{Conn: f, Socket: f.activity, Heartbeat: heartbeat.Default()}
		for range 3 {
			began := time.Now()
			if loss := w.Run(nil); loss == nil || loss.At.Sub(began) != heartbeat.Default().Bound() {
				t.Fatalf("%v after %v", loss, time.Since(began))
			}
			time.Sleep(time.Second)
			f.activity.lastByte.Store(int64(time.Since(f.activity.base)))
		}
		if loss := w.Run(nil); loss.Evidence.Silence != 4*heartbeat.Default().Bound() {
			t.Errorf("after three wrong verdicts: %v", loss)
		}
		gone := make(chan struct{})
		close(gone)
		if loss := w.Run(gone); loss != nil {
			t.Errorf("closed, and %v", loss)
		}
		if len(f.events) < 4 || f.events[0] != connection.EventSuspect || f.pings < 12 {
			t.Errorf("events %v, %d PINGs", f.events, f.pings)
		}
	})
}

// The server's last PONG has come just after its last acknowledgement, and the detector is late.
func TestLastDataIsNoCutInOneDirection(t *testing.T) {
	for silence, isUnheard := range map[time.Duration]bool{1600 * time.Millisecond: false, 100 * time.Millisecond: true} {
		l := newLine(nil)
		now := l.start.Add(2 * time.Second)
		l.upload.ackedAt = now.Add(-1650 * time.Millisecond)
		f := ConnFacts{Now: now, LastByte: now.Add(-silence), Reading: true, Unanswered: 1, Oldest: l.start}
		f.TCP = connection.TCPEvidence{Known: true, Unacked: 1, Backoff: unheardBackoff, Retransmits: unheardBackoff, SinceData: silence, SinceAck: silence}
		if loss := l.findLoss(&f, l.Bound); loss == nil || (loss.Cause == connection.CauseUnheard) != isUnheard {
			t.Errorf("after a silence of %v: %v", silence, loss)
		}
	}
}

// After a silence, unanswered PINGs may wait for TCP. But TCP waits at most 2 minutes, however long the silence was.
func TestCutInOneDirectionAfterALongSilence(t *testing.T) {
	for after, isUnheard := range map[time.Duration]bool{time.Minute: false, 3 * time.Minute: true} {
		l := newLine(nil)
		l.lastSignOfLife = l.start.Add(-time.Hour)
		l.Restart(heartbeat.Default().Detector(l.start), l.start, true)
		now := l.start.Add(after)
		f := ConnFacts{Now: now, LastByte: now, Reading: true, Unanswered: 1, Oldest: now.Add(-3 * time.Second)}
		f.TCP = connection.TCPEvidence{Known: true, Unacked: 1, Backoff: unheardBackoff, Retransmits: unheardBackoff}
		if loss := l.findLoss(&f, l.Bound); (loss != nil) != isUnheard {
			t.Errorf("%v after a silence of an hour: %v", after, loss)
		}
	}
}

// The whole machine has stalled during an upload. The server has just opened its window, and new segments are on their way.
func TestBackoffOfAClosedWindowIsNoLoss(t *testing.T) {
	const stall = 3 * time.Second
	l := newLine(nil)
	f := ConnFacts{Now: l.start.Add(stall), LastByte: l.start, Reading: true, Unanswered: 1, Oldest: l.start}
	f.TCP = connection.TCPEvidence{Known: true, Unacked: 2, Backoff: unheardBackoff, SinceData: stall, SinceAck: 4 * time.Millisecond}
	d := l.Step(f)
	if d.Loss != nil {
		t.Error(d.Loss)
	}
}

// The watcher runs on time, but the writer gets no CPU. The server has its full time to answer from when the PING is written.
func TestWriterIsLate(t *testing.T) {
	const (
		acked = 1000
		late  = 3 * time.Second
	)
	cfg := heartbeat.Default().WithDefaults()
	answerTime := cfg.Bound() - cfg.Idle
	requested := Pings{IsWaiting: true}
	afterWrite := Pings{IsWaiting: true, Unanswered: 1, OldestEnd: NotWritten}
	afterOlder := Pings{IsWaiting: true, Unanswered: 2, OldestEnd: acked}
	for name, tc := range map[string]struct {
		before    Pings // until the PING is written
		uploads   bool  // other data leaves meanwhile, a little at each check
		unacked   int
		writtenAt time.Duration
		want      time.Duration // when the connection is stale
	}{
		"on time":                         {before: requested, writtenAt: cfg.Idle, want: cfg.Bound()},
		"the writer has not seen it":      {before: requested, uploads: true, writtenAt: late, want: late + answerTime},
		"it waits for a write":            {before: afterWrite, uploads: true, writtenAt: late, want: late + answerTime},
		"an older PONG is not handled":    {before: afterOlder, writtenAt: late, want: late + answerTime},
		"the server acknowledges nothing": {before: afterWrite, unacked: 1, writtenAt: never, want: cfg.Bound()},
		"the host writes no more PINGs":   {before: Pings{Unanswered: 1, OldestEnd: acked}, writtenAt: never, want: cfg.Bound()},
		"the writer never runs":           {before: requested, writtenAt: never, want: cfg.Bound() + maxPingDelay + answerTime},
	} {
		start := time.Now()
		c := Check{Bound: cfg.Bound()}
		c.Restart(cfg.Detector(start), start, false)
		f := ConnFacts{Now: start, LastByte: start, Reading: true, Pings: tc.before,
			TCP:    connection.TCPEvidence{Known: true, Acked: acked, Unacked: tc.unacked},
			Window: 1 << 20}
		for d := c.Step(f); d.Loss == nil && f.Now.Sub(start) < time.Minute; d = c.Step(f) {
			f.Now = d.Next
			f.TCP.SinceData = f.Now.Sub(start)
			isWritten := f.Now.Sub(start) > tc.writtenAt
			if isWritten || tc.uploads { // the server's kernel takes it, but its process does not read
				f.TCP.Acked += 6
				f.Window -= 6
			}
			if isWritten {
				f.Pings = Pings{Unanswered: 1, OldestEnd: acked}
			}
		}
		got := f.Now.Sub(start)
		tolerance := cfg.Interval // a check may come just before the PING is written
		if tc.want == cfg.Bound() {
			tolerance = 0
		}
		if (got - tc.want).Abs() > tolerance {
			t.Errorf("%s: stale after %v, want %v", name, got, tc.want)
		}
	}
}
