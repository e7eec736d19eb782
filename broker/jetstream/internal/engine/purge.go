package engine

import (
	"maps"
	"slices"

	"vigil/broker/jetstream/internal/tasks"
)

// removeWork is the work to remove a stream without consumers.
const removeWork = 40

// removeAllStreams removes each stream after the operations that it already has.
func (e *Engine) removeAllStreams() {
	for _, name := range slices.AppendSeq(slices.Sorted(maps.Keys(e.streams)), maps.Keys(e.unreadable)) {
		e.scheduler.QueueOf(name).Wait(tasks.Task{Step: tasks.Once(func() {
			e.meter.Add(removeWork)
			if s := e.streams[name]; s != nil {
				e.removeStream(s)
			} else if e.suspended.has(name) {
				e.warn("cannot remove a stream of a purged account, because the store has failed: repeat the purge", "account", e.accountName, "stream", name)
			} else if e.unreadable[name] != nil {
				e.warn("cannot remove a stream of a purged account, because its data cannot be read: repeat the purge after a restart", "account", e.accountName, "stream", name)
			}
		})})
	}
}
