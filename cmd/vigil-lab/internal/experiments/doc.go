// Package experiments has the small measurements of the lab. Each has a method Run, and a function that writes its
// results as a table:
//
//   - [Incident] measures how many messages clients miss when a server's host loses power.
//   - [Restart] measures how many they miss when their server restarts in lame duck mode.
//   - [Alarms] measures the cost of a short detection time with a live broker: on an overloaded link, and when it pauses.
//   - [Queue] measures the messages that a queue group loses when the host of one member loses power. The broker
//     delivers to that member until it detects the loss.
//   - [Idle] measures how much traffic an idle connection causes: PINGs, keep-alive probes and acknowledgements.
//
// A verdict is nil if Vigil's results are as expected, and an error if not.
//
// # The incident
//
//	publisher ──► server 2 ──► server 1 ──► clients     a cluster of three nats-servers
//
//	publisher ──► server 1 ──► clients                  Vigil's broker, which has no cluster
//	          ──► server 2                              after the power loss; the clients know both addresses
//
// The host of server 1 loses power: no FIN, no RST. A client misses messages until it is subscribed at another server.
// A message counts only if a server has confirmed it to the publisher. In the cluster, the publisher's server does not
// fail: a message that a dying server never passed on would reach no client, so it would not show a difference.
// There are also clients that read a JetStream stream. They get the missed messages later: from the other
// servers of a cluster of nats-servers, or from Vigil's broker when its host runs again with its disk.
package experiments
