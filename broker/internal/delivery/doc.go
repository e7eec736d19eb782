// Package delivery takes a published message to its subscribers. Begin with publish.go.
//
//	PUB ──► Endpoint.Publish ──► route ──► stage ──► end of the batch ──► outbox.Queue
//	                           lookup.go  publish.go
//
// # Words
//
// An [Endpoint] is a client as publishers see it. Its [Grant] is what its login gives it: the [Table] with the subscriptions
// of its account, permissions and limits. Its [Host] is the rest of the client, which this package does not know.
//
// The read loop of a client is the code that reads and handles its input. A batch is the input of one read, with all its
// effects. The output of a batch is staged: the client's publisher collects it in a buffer for each receiver, a stage, and
// sends these buffers to the outboxes at the end of the batch. A ticket announces staged output to an outbox.
//
// A route has the receivers of one subject. A target is one subscription in a route. Each publisher caches its routes.
// Permissions and all features are checked when a route is made, so an ordinary message takes no lock and calls no
// interface. If a client publishes to new subjects all the time, most of its routes are not cached, because caching would
// cost more than it saves. Above 4 KiB, a cache takes a route only at its second use, and all caches share a quarter of the
// memory budget. A participant's answers to one client share a route if their subjects differ only in the last token.
//
// # Fan-out
//
// If all messages of a batch go to the same subscribers, the publisher encodes the output only once for all subscriptions
// with the same subscription ID (sid), and sends these bytes to each of them. Instances of one program usually have the same
// sid. See fanout.go.
//
// A subscriber lags if much output waits in its outbox. It gets no copy of a message that has several receivers. The publisher
// stores that message once, without a sid, and stages references to it. See lagging.go.
//
// # Queue groups
//
// A random member gets a message. If it then stays silent, it gets an early PING. If it does not answer in time, it is
// suspect, and other members get the messages until it answers. See grouproute.go, and package stale.
//
// # Other accounts and servers
//
// [Links] lead to other accounts. A [Peer] is a hub or a leaf node. Its subscriptions have a list of their own, so it gets one
// copy of a message. It learns of the subscriptions in its account (announce.go), and of those behind other accounts' imports
// (shadow.go). A handOut decides whether a local member or a peer serves a queue group. A participant is a service within the
// broker, such as JetStream.
//
// Each message has a level of trust, from the way in which it has arrived. It decides whether the message may reach an
// account's JetStream API. The level that a subject needs is cached with its route. See trust.go.
package delivery
