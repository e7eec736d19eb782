// Package standby looks for another server while a stale connection stays open. The guard and the proxy use it. Both
// watch a connection on which another client logs in, so each has its own test for a server that answers: Search.Try.
//
//	stale      keeps the stale connection until data arrives on it, or until liveness.Replacement ends it
//	search     tries one address after another, without waiting long for any
//	resolver   finds the addresses of the servers, also while DNS does not answer
//	info       reads a server's first line
package standby
