package lines

import (
	"slices"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

const ms = time.Millisecond

var (
	adopting = Config{Adopts: true, LeaveTimeout: 5 * time.Second}
	library  = Config{}

	serverA = Server{Address: "a", ID: "A", Cluster: "c"}
	serverB = Server{Address: "b", ID: "B", Cluster: "c"}
	serverC = Server{Address: "c", ID: "C", Cluster: "c"}

	inStep = merge.Summary{Subscribed: 1}
)

// driver lets a test check one rule: the test sets facts, sends an event or waits, and checks the
// actions. Time brings only the Ticks that the machine has asked for.
type driver struct {
	DriverFacts
	t          *testing.T
	machine    *Machine
	own, spare *Line         // in DriverFacts
	summary    merge.Summary // the result of each comparison
	isSlow     bool          // the test sends Compared itself

	now, next time.Time
	actions   []Action // of the last send or wait
}

// connect returns a driver whose own line goes to serverA.
func connect(t *testing.T, cfg Config) *driver {
	d := &driver{machine: New(cfg), t: t, now: time.Unix(1e9, 0)}
	d.own = &d.Lines[merge.Own]
	d.spare = &d.Lines[merge.Spare]
	d.open(serverA)
	return d
}

// connectTwice adds a subscription with Always, and a spare line to serverB that is in step.
func connectTwice(t *testing.T, cfg Config) *driver {
	t.Helper()
	d := connect(t, cfg)
	d.NeedsSpareAlways = true
	d.summary.Waiting = 1
	d.tick()
	d.want(Search)
	d.summary = inStep
	d.find(serverB)
	return d
}

func (d *driver) step(e Event) {
	e.Facts = d.DriverFacts
	e.At = d.now
	e.Summary = d.summary
	actions, next := d.machine.Step(d.now, e)
	if moment.IsDue(next, d.now) || len(d.actions) > 10_000 {
		d.t.Fatal("the machine is in an endless loop")
	}
	d.next = next
	d.actions = append(d.actions, actions...)
	if indexOf(actions, Compare) >= 0 && !d.isSlow {
		d.step(Event{Kind: Compared})
	}
}

func (d *driver) send(e Event) {
	d.actions = nil
	d.step(e)
}

func (d *driver) wait(length time.Duration) {
	d.actions = nil
	end := d.now.Add(length)
	for moment.IsDue(d.next, end) {
		d.now = d.next
		d.step(Event{Kind: Tick})
	}
	d.now = end
}

func (d *driver) tick() { d.send(Event{Kind: Tick}) }

func (d *driver) open(s Server) {
	*d.own = Line{Server: s}
	d.send(Event{Kind: Opened})
}

func (d *driver) find(s Server) {
	*d.spare = Line{Server: s}
	d.send(Event{Kind: Found, Server: s})
}

func (d *driver) pong(l *Line) {
	l.Answered = d.now
	l.Doubt.Asked = time.Time{}
	d.tick()
}

// goStale sends Stale after a silence of 2 s.
func (d *driver) goStale(cause connection.Cause) *connection.Loss {
	loss := &connection.Loss{Cause: cause, At: d.now}
	loss.Evidence.LastHeard = d.now.Add(-2 * time.Second)
	d.send(Event{Kind: Stale, Loss: loss, DeafFrom: loss.Evidence.LastHeard})
	return loss
}

// end sends Ended for a line that its server has closed.
func (d *driver) end() {
	loss := &connection.Loss{Cause: connection.CauseClosed, At: d.now}
	d.send(Event{Kind: Ended, Loss: loss, DeafFrom: d.now})
}

// compareAgain causes a comparison by news of a subscription.
func (d *driver) compareAgain() {
	d.t.Helper()
	d.HasSubscriptionChanged = true
	d.now = d.now.Add(liveness.PollInterval)
	d.tick()
	d.HasSubscriptionChanged = false
	d.want(Compare)
}

func indexOf(actions []Action, kind ActionKind) int {
	return slices.IndexFunc(actions, func(a Action) bool { return a.Kind == kind })
}

// want returns the first action of a kind.
func (d *driver) want(kind ActionKind) Action {
	d.t.Helper()
	i := indexOf(d.actions, kind)
	if i < 0 {
		d.t.Fatalf("no action of kind %d in %+v", kind, d.actions)
	}
	return d.actions[i]
}

func (d *driver) wantNo(kind ActionKind) {
	d.t.Helper()
	if i := indexOf(d.actions, kind); i >= 0 {
		d.t.Fatalf("unwanted action %+v", d.actions[i])
	}
}

// wantAfter waits for an action that must come after exactly this time.
func (d *driver) wantAfter(length time.Duration, kind ActionKind) Action {
	d.t.Helper()
	d.wait(length - time.Nanosecond)
	d.wantNo(kind)
	d.wait(time.Nanosecond)
	return d.want(kind)
}

func wantEqual[T comparable](t *testing.T, name string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %+v, want %+v", name, got, want)
	}
}
