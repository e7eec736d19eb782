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
// # Files
//
//	proxy      accepts clients
//	stop       counts what a stop loses
//	session    one client and its server, from INFO to the end
//	operations what a session does with the operations that are not messages
//	watch      detects a stale server, and a client that hangs
//	driver     carries out the decisions of package lines: to search for a server, and to leave one
//	leave      ends a session that still works: in lame duck mode, and when the proxy stops
//	relay      passes operations from one peer to the other
//	peer       one connection: writes whole operations, and is a liveness.Conn
//	server     a peer with the facts of its INFO
//	spool      keeps a client's last data for a paused server that was left
//	memory     the limits for all sessions together
//	pings      decides who gets a PONG
//	servers    the list of servers
//	failure    decides which failures count against a server, and for how long
//	dial       connects to a server; check does that once, for --check
//	info       changes a server's INFO for the client
//	refusal    the errors for input that the proxy does not accept; servererror reads those of a server
//	status     follows each client from one session to the next, and emits events
//	gap        collects the facts of a deaf window; subscriptions has those of the SUBs and UNSUBs
//	roster     decides which sockets have a program behind them; census has their numbers
//	absent     pairs a client that reconnects with its deaf window
//	report     the state of all clients, for package health
package proxy
