package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/internal/base/wait"
)

// listing is the response to STREAM.LIST or CONSUMER.LIST.
type listing struct {
	Total     int
	Streams   []Stream
	Consumers []Consumer
	Missing   []string // a cluster's streams or consumers whose servers have not answered
}

// absent returns the names in Missing that have no entry. If all its servers are known to be down, a stream has one.
func (l *listing) absent() []string {
	return slices.DeleteFunc(slices.Clone(l.Missing), func(name string) bool {
		return slices.ContainsFunc(l.Streams, func(s Stream) bool { return s.Config.Name == name }) ||
			slices.ContainsFunc(l.Consumers, func(c Consumer) bool { return c.Name == name })
	})
}

var errIncomplete = errors.New("the list is incomplete")

// incompleteWait is how long an incomplete list is requested again. A cluster takes up to 9 s to elect a leader.
const incompleteWait = 10 * time.Second

// list returns a complete list.
func (a api) list(ctx context.Context, subject string) (listing, error) {
	for start := time.Now(); ; {
		all, err := a.listOnce(ctx, subject)
		switch {
		case !errors.Is(err, errIncomplete):
			return all, err
		case time.Since(start) >= min(incompleteWait, a.timeout):
			return listing{}, fmt.Errorf("%s: %s: %w; check that all servers run, and run the command again", a.name, subject, err)
		}
		if err := wait.For(ctx, 10*retryInterval); err != nil {
			return listing{}, err
		}
	}
}

// listOnce returns all pages of a list, or errIncomplete.
func (a api) listOnce(ctx context.Context, subject string) (all listing, err error) {
	for {
		var page listing
		offset := len(all.Streams) + len(all.Consumers)
		if err := a.call(ctx, subject, fields{"offset": offset}, &page); err != nil {
			return all, err
		}
		n, absent := len(page.Streams)+len(page.Consumers), page.absent()
		switch {
		case len(absent) > 0:
			return all, fmt.Errorf("%w: no answer for %s", errIncomplete, someOf(absent))
		case offset > 0 && page.Total != all.Total: // an entry may have moved to an earlier page
			return all, fmt.Errorf("%w: it has changed between two pages", errIncomplete)
		case n == 0 && offset < page.Total:
			return all, fmt.Errorf("%w: it has %d of %d entries", errIncomplete, offset, page.Total)
		}
		all.Total, all.Streams, all.Consumers = page.Total, append(all.Streams, page.Streams...), append(all.Consumers, page.Consumers...)
		if offset+n >= page.Total {
			return all, nil
		}
	}
}

// someOf returns the first names of a list, for an error.
func someOf(names []string) string {
	const shown = 10
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
