package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// adopt answers a Promote after a second, and returns the reported outage.
func (d *driver) adopt(gap merge.Gap) liveness.Outage {
	d.t.Helper()
	d.want(Promote)
	d.wait(time.Second)
	*d.own = *d.spare
	d.send(Event{Kind: Opened, Gap: gap})
	return d.want(ReportResumed).Outage
}

// finishLeave sends the UNSUBs, and ends the own line with their PONG.
func (d *driver) finishLeave(leave Action) {
	d.send(Event{Kind: Left})
	d.send(Event{Kind: Ended, Loss: leave.Loss, DeafFrom: d.now})
}

func TestMoveInStepMissesNothing(t *testing.T) {
	past := time.Unix(1e9, 0)
	for name, tt := range map[string]struct {
		afterUnsub merge.Summary
		gap        merge.Gap
		isCovered  bool
	}{
		"later subscription, unconfirmed": {unconfirmed, merge.Gap{}, true},
		"later subscription, not in step": {incomplete, merge.Gap{}, true},
		"queue group":                     {merge.Summary{Groups: 1}, merge.Gap{}, true},
		"equal messages":                  {inStep, merge.Gap{From: past, To: past}, true},
		"unless a message was discarded":  {inStep, merge.Gap{From: past, To: past, Discarded: 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d, loss := beginLeaving(t)
			d.summary = tt.afterUnsub
			d.send(Event{Kind: Ended, Loss: loss, DeafFrom: d.now})
			o := d.adopt(tt.gap)
			wantEqual(t, "left", o.HasLeft, true)
			wantEqual(t, "covered", o.IsCovered, tt.isCovered)
		})
	}
}

func TestLossIsCoveredOnlyWithAllMessages(t *testing.T) {
	for name, tt := range map[string]struct {
		atLoss    merge.Counts
		isCovered bool
	}{
		"in step":                   {merge.Counts{Subscribed: 1}, true},
		"nothing on the spare line": {merge.Counts{}, false},
		"new subscription":          {merge.Counts{Subscribed: 1, Missing: 1}, false},
		"queue group":               {merge.Counts{Subscribed: 1, Groups: 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := connectTwice(t, adopting)
			d.summary.Counts = tt.atLoss
			d.end()
			wantEqual(t, "covered", d.adopt(merge.Gap{}).IsCovered, tt.isCovered)
		})
	}
}

func TestWindowOfAForcedMoveIncludesTheOverlap(t *testing.T) {
	d := beginMove(t, incomplete)
	subscribed := d.now
	d.summary.LastSubscribed = subscribed
	d.wait(settleTime)
	d.finishLeave(d.confirmMove())
	o := d.adopt(merge.Gap{})
	wantEqual(t, "from", o.From, subscribed)
	wantEqual(t, "to", o.To, d.now)
}

func TestWindowBeginsBeforeTheOldestHeldMessage(t *testing.T) {
	d := connectTwice(t, adopting)
	held := d.now
	d.summary = incomplete
	d.summary.OldestHeld = held
	d.wait(time.Second)
	d.end()
	wantEqual(t, "from", d.adopt(merge.Gap{}).From, held.Add(-merge.Overlap))
}

// leaveServerBehind returns a driver that must promote its spare line. One subscription has reached
// that line only after the own server had lacked messages for 5 s.
func leaveServerBehind(t *testing.T) (d *driver, lackedSince time.Time) {
	t.Helper()
	d = connectTwice(t, adopting)
	lackedSince = d.now
	d.wait(5 * time.Second)
	d.summary.MayLeave = true
	d.summary.BehindSince = lackedSince
	d.summary.LastSubscribed = d.now
	d.compareAgain()
	d.summary.BehindSince = time.Time{} // the route is back, but the move continues
	d.finishLeave(d.confirmMove())
	return d, lackedSince
}

func TestWindowIncludesTheTimeInWhichTheServerWasBehind(t *testing.T) {
	t.Run("move", func(t *testing.T) {
		d, lackedSince := leaveServerBehind(t)
		o := d.adopt(merge.Gap{})
		wantEqual(t, "from", o.From, lackedSince.Add(-merge.Overlap))
		wantEqual(t, "to", o.To, d.summary.LastSubscribed)
		wantEqual(t, "depends on routes", o.HasPeers, true)
	})
	t.Run("the promotion fails", func(t *testing.T) {
		d, lackedSince := leaveServerBehind(t)
		d.end()
		d.find(serverC)
		wantEqual(t, "from", d.adopt(merge.Gap{}).From, lackedSince.Add(-merge.Overlap))
	})
	t.Run("library", func(t *testing.T) {
		d := connectTwice(t, library)
		lackedSince := d.now
		d.summary.BehindSince = lackedSince
		d.compareAgain()
		d.end()
		wantEqual(t, "from", d.want(ReportLost).Outage.From, lackedSince.Add(-merge.Overlap))
	})
}

func TestWindowAfterAFailedPromotion(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		spare merge.Summary
		// These count from the end of the own line.
		spareDeaf, gapFrom, want time.Duration
	}{
		"the spare had all messages":     {spare: inStep, spareDeaf: s, want: s},
		"it has discarded some":          {spare: inStep, spareDeaf: s, gapFrom: -s, want: -s},
		"it was not in step":             {spare: incomplete, spareDeaf: s, want: 0},
		"it was deaf first":              {spare: incomplete, spareDeaf: -s, want: -s},
		"it has never had subscriptions": {spareDeaf: -s, want: 0},
	} {
		t.Run(name, func(t *testing.T) {
			d := connectTwice(t, adopting)
			d.summary = tt.spare
			d.end()
			ended := d.now
			d.wait(s)
			failure := Event{Kind: Ended, Loss: &connection.Loss{}, DeafFrom: ended.Add(tt.spareDeaf)}
			if tt.gapFrom != 0 {
				failure.Gap = merge.Gap{From: ended.Add(tt.gapFrom), To: ended, Discarded: 1}
			}
			d.send(failure)
			d.want(Search)
			d.find(serverC)
			o := d.adopt(merge.Gap{})
			wantEqual(t, "from", o.From.Sub(ended), tt.want)
			wantEqual(t, "covered", o.IsCovered, false)
		})
	}
}
