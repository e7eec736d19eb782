// Package store keeps streams of messages on disk. After [Batch.Commit] has returned without an
// error, the changes of the batch survive a power loss.
//
//	Append, Delete, … ─► staged ─ Take ─► batch ─ Commit ─► journal: one write and one sync
//	       │                                                    │ full: checkpoint
//	       ├─► chunks ─► segments: files of 16 MiB ◄────────────┤  1. syncs the segments
//	       └─► state of each stream ◄───────────────────────────┤  2. saves the states
//	                                                            └  3. removes the old journal files
//
// A read sees a change at once, but the change is only on disk after the next commit. So an answer
// that depends on a change must wait for that commit. Only one goroutine may use a store, except
// that a second one may call Commit at the same time. The store has no timers: its user calls
// [Stream.Expire].
//
// The journal contains the changes of all streams and consumers, in order. Each commit adds to it.
// In addition, the store writes each message to a segment, without a sync. Segments are files with
// the messages of one stream. A segment consists of chunks of about 32 KiB, which are read as a
// whole, and ends with an index of them. Large messages are an exception. They are not copied to
// the journal: a commit syncs their segment, and writes only a reference to the journal.
//
// A checkpoint makes old journal files unnecessary. It syncs the segments, and saves the state of
// each changed stream: everything except the messages. It also removes the segments that no stream
// uses any more. A checkpoint runs when the journal file is full, when the unused segments are as
// large as a journal file, or after many changes of keys. Meanwhile, commits write to the next
// journal file. Most of a checkpoint's work runs in another goroutine, see snapshot.go. To open a
// store, Open reads the states, and then applies the changes in the journal to them.
//
// If more than half of a segment is deleted, a compaction copies the rest to a new segment. Each
// call of [Store.Take] does a short step of it.
//
// The memory for a stream is about 100 bytes for each subject. If the limit per subject is more
// than one message, each message needs 8 more bytes. Messages are only on disk, except for the
// chunk that each stream is filling, and the 64 chunks that the store has read or written last.
// Searches use up to 8 MiB more, see summary.go.
//
// After a failed write or sync, the store is broken: it commits nothing more, and does not retry
// the sync. Open it again to continue with everything that was committed. Damaged files are
// reported to [Config.Damaged]. The store serves everything that it can still read.
//
// The files are described in docs/stream-format.md.
package store
