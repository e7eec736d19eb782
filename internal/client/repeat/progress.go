package repeat

//vigil:pure

import (
	"sort"
	"time"

	"vigil/internal/moment"
)

// answer has the times of an attempt that got a result.
type answer struct {
	started time.Time
	arrived time.Time
}

// progress has the recent answers on a connection. Both of their times ascend.
//
// An attempt in a service's queue is behind older ones. While those get answers, it moves up, and needs no repeat.
type progress []answer

// add records an answer, and removes those that arrived more than keep before it.
func (p *progress) add(a answer, keep time.Duration) {
	kept := p.startedBy(a.started) // a is ahead of the others, and more recent
	for len(kept) > 0 && a.arrived.Sub(kept[0].arrived) > keep {
		kept = kept[1:]
	}
	*p = append(kept, a)
}

// startedBy returns the answers to the attempts that started at t or earlier.
func (p progress) startedBy(t time.Time) progress {
	n := sort.Search(len(p), func(i int) bool { return p[i].started.After(t) })
	return p[:n]
}

// movedAt returns when an attempt has last moved up: at its start, or at a later answer to an older attempt.
func (p progress) movedAt(started time.Time) time.Time {
	ahead := p.startedBy(started)
	if len(ahead) == 0 {
		return started
	}
	return moment.Max(started, ahead[len(ahead)-1].arrived)
}
