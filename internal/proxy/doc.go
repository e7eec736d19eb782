// Package proxy is "vigil proxy": it detects a dead server for NATS clients in any language.
//
//	client ═══ peer ─► relay ─► peer ═══ server
//	           │    ◄─ relay ◄─   │
//	     does it hang?       is it stale? ─► driver ─► lines.Machine
//
// Each client gets a connection of its own to a server: together they are a session. The proxy passes operations on
// unchanged, except INFO. It adds PINGs in both directions, and removes their PONGs.
//
// When the server must be replaced, the proxy closes the client's connection. The client reconnects to the proxy, and
// logs in and subscribes by itself. So the proxy needs no secret, and the client knows that it may have missed messages.
// If the proxy hid the reconnect, a flush could succeed although messages were lost, and consumers would not repeat
// their requests.
//
// A relay reads again only after its write has ended. So a slow client slows only its own connection, and a session
// has one buffer in each direction: of maxBatch bytes at most. A larger message passes in pieces. No PING can be sent in
// the middle of it, so the receiver's silence does not count while the relay waits for the sender.
//
// The proxy recognizes a client that reconnects by its name, language, version and IP address. nats.c and nats.go wait
// 2 s before they reconnect if they know only one address. So the proxy announces a second port of 127.0.0.1 to them.
//
// Each attempt of a search counts for the server's max_connections for a moment.
//
// # A session
//
// Proxy.accept starts session.run for each client. That gets a server from dialer.findWithRoom, and calls session.serve.
//
//	relayClient, relayServer   one goroutine for each direction; they handle the operations that are not messages
//	relay.next                 reads, and passes the messages to peer.send
//	peer.takePong              decides whether a PONG is for the proxy or for the other peer
//	session.end                is called when either direction has ended
//	session.finish             reports the messages that may not have arrived
//
// # A server is silent
//
//	session.watchServer            detects that the connection is stale
//	driver.step                    passes that to the lines.Machine; driver.do carries out its actions
//	status.lose                    begins the client's deaf window, a gap, and emits EventLost
//	driver.startSearch             finds a server that answers
//	session.leaveServer            ends the session; a spool keeps the client's last data if the server may be paused
//	status.end                     keeps the gap among the absentees
//	peer.closeWrite                sends a FIN to the client, which reconnects and gets a new session
//	status.login                   gives the gap to that session
//	session.confirmSubscriptions   waits for the client's SUBs, and then for the server's PONG
//	status.resume                  emits EventResumed
//
// # Other flows
//
// Only session.awaitStop ends a session that still works. shutdown.result reports what a stop has lost.
// session.awaitHang detects a client that hangs. Proxy.Report has the state of all clients, for package health. Check
// connects to each server once, for --check.
package proxy
