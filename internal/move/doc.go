// Package move moves streams from a broker to a NATS cluster while they are written to. The broker must be a leaf
// node of the cluster. It is the logic of the command vigil move.
//
// A move has these steps:
//
//  1. The cluster creates a mirror of the broker's stream, the origin, under the same name.
//  2. The consumers are created on the mirror, paused. The mirror catches up.
//  3. The origin gives up its subjects. From now on, publishers get no acknowledgements.
//  4. The mirror gets the last messages, and both streams are compared. An empty mirror gets its sequence by a purge.
//  5. The mirror becomes an ordinary stream with the origin's subjects. Publishers continue.
//  6. The consumers are paused, and the origin is sealed. The broker refuses new readers, and names the cluster.
//  7. The consumers get their positions in the cluster, and are deleted in the broker.
//
// The two streams never have the subjects at the same time, so only one of them stores a message. A move has no state
// of its own: each step changes a stream or a consumer with one request, and [PhaseOf] finds the next step from them.
//
// A cluster answers before all its servers have applied a request, so an answer can be out of date. No deletion or purge
// rests on one such answer. Its proof comes from the broker, from an update, or from a state that cannot go back.
//
// Message IDs are not moved, because nats-server removes the duplicate window from a mirror in a cluster.
//
// The files stream.go, phase.go, account.go, compare.go and consumer.go make the decisions, and do no I/O.
package move
