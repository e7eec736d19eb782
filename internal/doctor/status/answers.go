package status

import (
	"context"
	"time"

	"vigil/internal/doctor"
)

// AddAccounts is a function that adds the imports and mappings to a snapshot. Only a search needs them.
type AddAccounts func(ctx context.Context, s *doctor.Snapshot)

// Both limits together are below the 4 s after which the page reports an outage.
const (
	maxAnswerWait   = time.Second // for the other searches
	accountsTimeout = 2 * time.Second
)

// answerer diagnoses the subjects for which users search, one at a time. After a diagnosis that took d, it pauses for
// costFactor × d, at most maxReuse. So the searches cannot take the CPU from the broker's clients.
type answerer struct {
	addAccounts AddAccounts
	slot        chan struct{} // a lock, which is also held during the pause
}

// answer diagnoses subject. The answer has IsBusy if it is not the subject's turn within maxAnswerWait.
func (a *answerer) answer(ctx context.Context, subject string, v *view) *doctor.SearchResult {
	turn, cancel := context.WithTimeout(ctx, maxAnswerWait)
	defer cancel()
	select {
	case a.slot <- struct{}{}:
	case <-turn.Done():
		busy := doctor.UncheckedSearchResult(v.snapshot.At, subject, "not checked yet: the page pauses after each search", "the page tries again by itself; a script must repeat its request")
		busy.IsBusy = true
		return busy
	}
	begun := time.Now()
	defer func() { time.AfterFunc(min(costFactor*time.Since(begun), maxReuse), func() { <-a.slot }) }()
	if v.withAccounts == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), accountsTimeout) // other requests use the result, too
		defer cancel()
		v.withAccounts = v.snapshot.CopyForSearches()
		a.addAccounts(ctx, v.withAccounts)
	}
	return doctor.NewSearchResult(subject, v.withAccounts, v.previous)
}
