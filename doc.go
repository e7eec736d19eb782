// Package vigil has no code. It is the map of a module with a NATS broker, and with clients that detect a dead server.
//
// # What to import
//
//   - [vigil/subscriber] and [vigil/publisher] are the clients.
//   - [vigil/guard] adds their heartbeat to nats.go.
//   - [vigil/broker] runs the broker in your program.
//   - [vigil/broker/brokertest] crashes a broker in your tests.
//
// # The core
//
// A server's machine crashes and sends no FIN, so its subscribers wait on stale connections.
// integration/incident_test.go shows that incident. Six files lead from the silence to the reconnect:
//
//  1. heartbeat/schedule.go decides when a PING is due, and when a connection is stale.
//  2. internal/client/replace_watcher.go applies that schedule to a client's connection.
//  3. internal/client/lines/machine.go decides whether the client keeps the connection or replaces it.
//  4. internal/client/supervise.go carries out that decision.
//  5. internal/client/receive_restore.go subscribes again on the new connection.
//  6. broker/internal/stale/checker.go is the other side: it finds the broker's stale clients.
//
// ARCHITECTURE.md describes the packages around them.
package vigil
