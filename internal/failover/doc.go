// Package failover has the decisions about a silent peer that the clients and the broker share: whether its machine
// still answers, whether a proxy answers in its place, and when to leave it for another server.
// A leaf node thus treats its hub as a client treats its server.
package failover
