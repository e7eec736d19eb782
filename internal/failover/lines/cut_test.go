package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
)

// cutKernel is the client's kernel during and after a network outage. It repeats one PING.
type cutKernel struct {
	maxGap      time.Duration // the longest time between two attempts
	isForgotten bool          // a NAT drops the packets of the old connection
	endsAt      time.Time     // of the outage

	gap  time.Duration
	next time.Time
}

// The values of cutKernel.maxGap.
const (
	withOption    = time.Second // liveness.ResendOften
	optionRefused = 2 * time.Minute
)

func (k *cutKernel) update(now time.Time, tcp *connection.TCPEvidence) {
	if tcp.Unacked == 0 || now.Before(k.next) {
		return
	}
	k.gap = min(2*k.gap, k.maxGap)
	k.next = now.Add(k.gap)
	tcp.Resent++
	tcp.Retransmits++
	if now.After(k.endsAt) && !k.isForgotten {
		*tcp = connection.TCPEvidence{Known: true, Acked: 6, Resent: tcp.Resent}
	}
}

// outageOf cuts the network. It returns when the same server has answered on a new connection.
func (d *driver) outageOf(length time.Duration, k *cutKernel) {
	d.own.Server.Cluster = ""
	d.TCP = connection.TCPEvidence{Known: true, Unacked: 1}
	loss := d.goStale(connection.CauseHostGone)
	k.endsAt = loss.Evidence.LastHeard.Add(length)
	k.gap = 800 * ms
	k.next = d.now.Add(k.gap)
	for d.now.Before(k.endsAt) {
		d.wait(liveness.PollInterval)
		k.update(d.now, &d.TCP)
	}
	d.find(d.own.Server)
}

// awaitClose returns how long the machine keeps the old line, and its ReportWait actions meanwhile.
func (d *driver) awaitClose(k *cutKernel) (took time.Duration, reports []Action) {
	began := d.now
	for indexOf(d.actions, CloseOwn) < 0 {
		if d.now.Sub(began) > time.Hour {
			d.t.Fatal("the old line is never closed")
		}
		k.update(d.now, &d.TCP)
		d.wait(liveness.PollInterval)
		if i := indexOf(d.actions, ReportWait); i >= 0 {
			reports = append(reports, d.actions[i])
		}
	}
	return d.now.Sub(began), reports
}

// No data arrives in this test, so it shows the longest wait.
func TestWaitAfterANetworkOutage(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		outage      time.Duration
		kernel      cutKernel
		needsQueued bool
		from, to    time.Duration // from the server's answer to the close
		isReported  bool
	}{
		"it has survived":           {30 * s, cutKernel{maxGap: withOption}, true, 136 * s, 136 * s, true},
		"a short outage":            {5 * s, cutKernel{maxGap: withOption}, true, 136 * s, 136 * s, true},
		"a long outage":             {200 * s, cutKernel{maxGap: withOption}, true, 136 * s, 136 * s, true},
		"a publisher":               {30 * s, cutKernel{maxGap: withOption}, false, 15 * s, 15 * s, false},
		"it is dead":                {30 * s, cutKernel{maxGap: withOption, isForgotten: true}, true, 0, 2 * s, false},
		"a publisher's is dead":     {30 * s, cutKernel{maxGap: withOption, isForgotten: true}, false, 0, 2 * s, false},
		"refused, it has survived":  {30 * s, cutKernel{maxGap: optionRefused}, true, 136 * s, 136 * s, true},
		"refused, it is dead":       {30 * s, cutKernel{maxGap: optionRefused, isForgotten: true}, true, 22 * s, 24 * s, false},
		"refused, TCP repeats soon": {50 * s, cutKernel{maxGap: optionRefused}, true, 136 * s, 136 * s, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := connect(t, adopting)
			d.NeedsQueued = c.needsQueued
			d.outageOf(c.outage, &c.kernel)
			took, reports := d.awaitClose(&c.kernel)
			if took < c.from || took > c.to {
				t.Errorf("closed after %v, want %v to %v", took, c.from, c.to)
			}
			if !c.isReported {
				wantEqual(t, "reports", len(reports), 0)
				return
			}
			if len(reports) != 1 || d.now.Sub(reports[0].At).Abs() > liveness.PollInterval {
				t.Errorf("closed at %v, after the reports %+v", d.now, reports)
			}
		})
	}
}

func TestEachWaitIsReported(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsQueued = true
	survive := func() {
		t.Helper()
		d.outageOf(30*time.Second, &cutKernel{maxGap: withOption})
		d.wantNo(ReportWait)
		d.TCP = connection.TCPEvidence{Known: true, Acked: 6}
		d.tick()
		d.want(ReportWait)
	}
	survive()

	d.spare.HasFailed = true
	d.tick()
	d.want(Search)
	d.wait(time.Second)
	d.wantNo(ReportWait)
	d.find(d.own.Server)
	d.want(ReportWait)

	d.send(Event{Kind: Alive})
	d.want(ReportResumed)
	d.wait(time.Minute)
	survive()
}

// A wait for another server must not say that the old one is back.
func TestWaitForAPausedServerIsNotReported(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsQueued = true
	d.PausedWait = liveness.Path{}.PausedWait(0)
	d.goStale(connection.CauseHostGone)
	d.TCP = connection.TCPEvidence{Known: true, Acked: 6}
	d.find(serverB)
	d.wantNo(CloseOwn)
	d.wantNo(ReportWait)
}

// After each cut, another server may answer first although the old one is back, too.
func TestSecondCutGetsASearchAndARecheck(t *testing.T) {
	d := connect(t, library)
	d.own.Server.Cluster = ""
	d.NeedsQueued, d.RecheckWait = true, time.Second
	d.TCP = connection.TCPEvidence{Known: true, Unacked: 1}
	loss := d.goStale(connection.CauseHostGone)
	for range 2 {
		d.wait(30 * time.Second)
		d.find(serverB)
		d.want(Recheck)
		d.wantNo(CloseOwn)
		d.TCP = connection.TCPEvidence{Known: true, Acked: 6}
		d.send(Event{Kind: Rechecked, Loss: loss, Server: d.own.Server})
		d.wait(5 * time.Second)
		d.wantNo(CloseOwn)

		d.own.Server.Cluster = "c" // even then, the recheck waits for another server's answer
		d.TCP.Probes = 3
		d.tick()
		d.want(Search)
		d.tick()
		d.wantNo(Recheck)
	}
}
