// Package failover has the decisions about a silent peer that the clients and the broker share: whether its machine
// still answers, whether a proxy answers in its place, and when to leave it for another server.
// A leaf node thus treats its hub as a client treats its server.
//
// The packages in this folder have the rest of a client's failover. liveness detects a stale connection, lines decides
// which connections to keep, and search finds a server. ARCHITECTURE.md lists the others. Only wake is for the broker.
package failover
