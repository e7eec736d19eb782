// Package position decides where a reader is in its stream, and what it has missed. It has no socket, lock, goroutine
// or clock: package subscriber passes in deliveries, answers and the time, and does what the results say.
//
// [Cursor] is the position of Replay and Durable. [Jobs] has the open jobs of Workers, which has no position. Each has an [Identity].
//
// # Is this still the same stream?
//
// A stream can be deleted and created again. It can also lose its end, in a power loss or a restore, and then give
// sequences that the reader has passed to new messages. The Identity remembers the known end: the newest message that the
// stream is known to have stored. While the stream has that message, no earlier sequence was used again.
//
// Each start of a consumer begins unproved, unless it inherits an open question: doubted, awaited or replaced.
// Only proved, watching and awaited allow NoneMissed. A break makes the next report "unknown", or gives it an error. The
// stream as it is now then counts as proved. To trust is to count as proved without evidence.
//
//	state       event                                                    next state  action
//	any         a restore still fills the stream (see below)             same        wait
//	any         the first start                                          proved
//	any         a new creation time, and no message from before: new     proved      break with an error; start over
//	unproved    Replay's new consumer will repeat its last message       confirming
//	unproved    the stream has the known end                             proved      continue
//	unproved    only the network has failed, for Durable and Workers     proved      trust; continue
//	unproved    the stream has removed the known end, as in a purge      proved      continue; break (1)
//	unproved    it ends earlier, or a newer message has that sequence    proved      break with an error; go back (2)
//	unproved    it ends earlier, has no newer message, and has replicas  awaited     trust that its leader writes late (3)
//	unproved    no answer shows what has happened                        proved      break, and start by time (1)
//	proved      a new consumer will repeat the last message              confirming  watching instead, if it may be deleted
//	confirming  that message comes first                                 proved      continue
//	confirming  another message comes first, or none                     doubted     break; start again
//	watching    another message has its sequence                         doubted     break; start again
//	both        an older one has it, and the creation time has changed   replaced    break; start again, as for a new stream
//	awaited     a later state reaches the known end, or has newer ones   awaited     start again
//	doubted     the next start, which trusts nothing                     as unproved
//	awaited     the next start; without an answer, it breaks             as unproved
//	any         Durable's stream ends before its position                same        break; take the consumer's position
//	any         a delivery uses a sequence again, or a state is new      same        break
//
// (1) The reader trusts the stream instead if it has replicas, or if its server has kept running. After a removal, it also
// trusts one that deletes acked messages. The ledger still reports the unread messages that were removed.
//
// (2) Replay goes back to the first message that was stored after the loss, or starts by time. It skips the messages that a
// restore or a mirror brings again. Durable does the same, but keeps a consumer that has not passed that message. Workers
// only drops its acks from there on, and reports a consumer that may have skipped jobs.
//
// (3) Only with a durable consumer that is ahead of the stream. If that lasts 30 s, an error reports it.
//
// Durable deletes its own consumer only with a proof that it would skip messages: it is ahead of a stream without
// replicas, has passed new messages after a lost end, or starts in the middle of a new stream. The second proof does not
// count in an interest stream, or if another program has read since. A foreign consumer is only reported.
//
// Durable and Workers wait while a restore adds old messages, and their consumer is missing or ahead: see [SignOfRestore].
// After that, the table applies: a backup that lacks the known end is a lost end.
//
// # What was missed?
//
// The ledger records each sequence that brought no message, and a later state of the stream settles it: the stream
// still has it, so it had another subject, or has removed it. A reader of all subjects then counts it as dropped. A reader of some
// counts it if the consumer had announced it, and otherwise reports "unknown". catchUp decides when that is reported.
//
// # Durable
//
// A delivery is early until order has a proof that all earlier messages are finished or queued. sharing has all signs
// of another program that reads the same consumer.
package position
