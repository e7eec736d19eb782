package service

import "time"

// Link is the way to another server: the leaf connections that lead to it. It shows whether the data
// of that server may still be on its way. Any goroutine may use a Link.
type Link interface {
	// Receiving returns the total time for which the broker has received incomplete operations, up to the
	// last byte that has arrived. It grows like a clock while the network limits the input, and hardly at
	// all otherwise.
	Receiving() time.Duration
	// Output returns the number of bytes that were written so far, and of those that are queued.
	Output() (written, queued int64)
	// HasDrained reports whether all data has arrived that the other server had queued at some time within
	// the last d. If not, it sends a PING to find that out for a later call. The result is always false for
	// a server whose PONG may overtake its data.
	HasDrained(d time.Duration) bool
}
