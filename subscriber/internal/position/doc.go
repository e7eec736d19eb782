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
// Each start judges the stream again: it is unproved, unless a question is still open (doubted, awaited or replaced).
// Only proved, watching and awaited allow NoneMissed. After a break, the reader reports an error or "unknown", in addition
// to any count of dropped messages. The stream as it is now then counts as proved. To trust is to count as proved without
// evidence. The first row that fits applies.
//
//	state       event                                                     next state  action
//	any         a restore still fills the stream (4)                      same        wait
//	any         the first start                                           proved
//	any         the stream is new: another creation time, no old message  proved      break with an error; start over
//	unproved    the stream has the sequence of Replay's last message      confirming  start with it; with holes: watching
//	unproved    the stream's state shows the known end                    proved      continue
//	unproved    it ends earlier, has no newer message, and has replicas   awaited     trust that its leader writes late (3)
//	unproved    it ends earlier                                           proved      break with an error; go back (2)
//	unproved    it has removed the known end, and is trusted (1)          proved      continue
//	unproved    it has removed the known end, as in a purge               proved      break; continue
//	unproved    only the network has failed, for Durable and Workers      proved      trust; continue
//	unproved    a request finds the known end                             proved      continue
//	unproved    a request finds a newer message at or before it           proved      break with an error; go back (2)
//	unproved    no answer shows what has happened                         proved      unless trusted (1): break; start by time
//	confirming  the last message comes first                              proved      continue
//	confirming  an older message has its sequence, in a recreated stream  replaced    break; start again, as for a new stream
//	confirming  another message comes first, or none                      doubted     break; start again
//	watching    a message with another sequence comes first               proved      continue; otherwise as confirming
//	awaited     a later state reaches the known end, or has newer ones    awaited     start again
//	awaited     the next start; without an answer, it breaks              as unproved
//	doubted     the next start, which trusts nothing                      as unproved
//	any         Durable's stream ends before its position                 same        break; take the consumer's position
//	any         a delivery uses a sequence again, or a state is new       same        break
//
// (1) The reader trusts a stream with replicas, and one whose server has kept running. After a removal, it also trusts one
// that deletes acked messages.
//
// (2) Replay goes back to the first message that was stored after the loss, or starts by time. It skips the messages that a
// restore or a mirror brings again. Durable does the same, but keeps a consumer that has not passed that message. Workers
// only drops its acks from there on, and reports a consumer that may have skipped jobs.
//
// (3) Only with a durable consumer that is ahead of the stream. If that lasts 30 s, an error reports it.
//
// (4) Durable and Workers wait while a restore adds old messages, and their consumer is missing or ahead: see
// [SignOfRestore]. After that, a backup that lacks the known end is a lost end.
//
// Durable deletes its own consumer only with a proof that it would skip messages: it is ahead of a stream without
// replicas, has passed new messages after a lost end, or starts in the middle of a new stream. The second proof does not
// count in an interest stream, or if another program has read since. A foreign consumer is only reported.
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
