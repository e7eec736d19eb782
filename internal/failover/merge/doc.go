// Package merge makes one flow of messages out of a subscription at two servers of a cluster. It does no I/O and reads
// no clock.
//
// The main line is the connection in use. The second line is a connection to another server. Each message arrives on
// both, and NATS does not number messages. So two messages are copies of each other if they have the same Key, a hash
// of their content. Equal messages are counted, and so stay separate.
//
//	main line    ── a ──── b ──── ╳ (its server dies)
//	second line  ──── a ─ b ── c ──── d ─────────── e ───►
//	                      │    │      │  │ in doubt │
//	                      held held  held│          │
//	the program     a      b             c d        e
//
// The main line delivers at once. The second line drops the copies of delivered messages, and holds all others until
// the main line brings them. So the program gets just what the main line brings, as long as that line answers. It would
// be wrong to deliver the copy that arrives first: the lines begin at different messages, and a route between two
// servers can stall for a long time. Both would cause duplicates while nothing has failed.
//
// A Merge is for one subscription. A Set has those of a caller, and sums them up for package lines.
//
// # Words
//
//	owes      A line owes the copy of a message that the other line has delivered.
//	in step   The main line has delivered all messages from before the second line's start. Only then can the second line
//	          deliver without a change of order.
//	in doubt  The main line has not answered a PING in time: see liveness.Doubt. That is long before it is stale, and
//	          closes nothing.
//	open      The second line delivers, too. That is so while the lines are in step and the main line is in doubt.
//	lacks     A line answers PINGs, but a message of the other line is more than Overlap late. After 2 s it is behind.
//	          The main line has 4 s if the held messages may all be late copies.
//	passed    The main line has passed over a held message if it has brought a later one.
//	one flow  The lines have agreed, and the second one has brought all messages of the main one. The name of the cluster
//	          does not prove that: standby clusters, route permissions and leaf nodes differ on purpose.
//
// Only PONGs make a Merge forget, never the clock. While a line is silent, its copies may still come.
package merge

//vigil:pure
