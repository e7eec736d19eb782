// Package client keeps a program connected to a NATS server. Packages subscriber and publisher are built on it. The
// client detects within 2 s that the connection is stale: the server shows no sign of life any more. After every loss
// it reconnects, restores the subscriptions, and reports which messages may be missing. By default, it never stops
// trying to reconnect.
//
// # The life of a connection
//
//	                  PONG after the SUBs
//	search ──────────────────────────────────► in use ──► in use, server suspected
//	  ▲                                         │  ▲                │
//	  │ ended: FIN, RST, -ERR, Close            │  │ data arrives   │ nothing arrives
//	  ├─────────────────────────────────────────┘  │                ▼
//	  │                                            └────────────  stale: open, and read
//	  │ another connection works, and liveness.Replacement           │
//	  │ gives the stale one no more time                             │
//	  └──────────────────────────────────────────────────────────────┘
//	                     the search begins with EventLost
//
// A stale connection stays open, because its server may only be paused, or the network cut for a moment. The server
// then sends what it has queued, and no message is missed. The type replacement, in supervise.go, implements this
// diagram.
//
// # Two lines
//
// The connection in use is the main line. A connection that a search finds while the main line is open is the second
// line. It may get subscriptions before it replaces the main line, and package merge then drops the copies of messages.
// Which subscriptions it gets is its scope:
//
//	reason                                    scope                          ends with
//	a subscription has Always                 those subscriptions            the last of them
//	the main line is in doubt, or stale       also those with OnDoubt        2 s without a doubt
//	the server is in lame duck mode, or has   all, also queue groups         the main line: see leave.go
//	lacked messages for 10 s
//
// # Files
//
// These files make the decisions. They do no I/O and read no clock:
//
//	plan, backoff  which server to try, and when
//	linepolicy     the scope of the second line, when to change to it, and the deaf window
//	protection     Status.Protection and its events
//	pongtracker    which messages a PONG has confirmed
//	unconfirmed    messages that were sent and are not confirmed
//	outqueue       the messages to send, and which of them the next connection gets
//	registry       the subscriptions
//	refused        operations that the server has refused
//	linelimit      control lines that are too long for the server
//	readbuffer     bytes that were read and not parsed yet
//
// These files carry out the decisions:
//
//	supervise      replaces the connection in use
//	lines          collects the facts about both lines, and closes or leaves one
//	doubtlogins    limits the logins of a process that doubts cause
//	pacedsocket    reads a second line in larger pieces
//	secondline     subscribes at the second server, and compares the lines
//	silence        wakes the supervisor when the main line is silent for unusually long
//	leave          ends the subscriptions at a server that still answers
//	findserver     makes the attempts that the plan wants
//	dial, resolve  one attempt, at all addresses of a server's name
//	handshake, tls INFO, TLS, CONNECT and the first PONG
//	subscribe      makes all subscriptions on a new connection
//	inuse          brings a connection into use, and counts and queues its messages after its loss
//	writer, reader send and receive
//	delivery       passes messages of both lines through the merge to the handlers
//	ownmessages    Config.NoEcho on two lines
//	replies        answers on the second line while it delivers
//	control        SUB, UNSUB, PING and PONG, which are sent before waiting messages
//	watched        connects package liveness, which detects a stale connection
//	echoprobe      checks that the server delivers messages: Config.RoutedProbe
//	share          lets a publisher use the client of a subscriber
//	unheard        Vigil's broker and the client report to each other when they last received data
//
// # Goroutines
//
//	goroutine    started by    ends with                 waited for by
//	events       Connect       EventClosed               Close
//	supervisor   Connect       Close                     Close
//	search       supervisor    a server, or stop         supervisor
//	attempts     search        the first PONG            search
//	reader       an attempt    the connection's end      the attempt, then the supervisor
//	writer       an attempt    the connection's end      the attempt, then the supervisor
//	watcher      attach        the connection's end      supervisor
//	watcher      adopt         the second line's end     supervisor
//
// The reader blocks in Read and the writer in Write, without a lock. So the watcher detects a stale connection in time,
// even if the socket is full and publishers wait. When the reader, the writer or the watcher closes the connection, the
// other two end as well.
//
// # Locks
//
// A goroutine takes these locks only in this order:
//
//  1. delivery.mu: the merges, and the right to call handlers.
//  2. Client.mu: state, subscriptions, the out queue, the pongTracker of each connection.
//  3. liveness.Hub's lock: queues of events. Or silenceTimer.mu.
//
// No lock is held during I/O. While a handler or AfterRead is called, only delivery.mu is held. AfterRead may wait for a
// slow program. The other reader then waits, too, and so does the supervisor if it needs the merges.
//
// # How a message is sent
//
// Publish appends a message to the out queue. The writer sends the queue in chunks of whole operations. Before each
// chunk it sends the control operations, such as SUB, PING and PONG, which must not wait for the rest of the queue. The
// pongTracker counts the messages before each PING. The PONG for that PING confirms them. The writer adds a PING at
// least after every 1 MiB of messages.
//
// When a connection has ended, each message is in one of three states:
//
//   - confirmed: a PONG came after it.
//   - unconfirmed: it was written to the socket, and no PONG came. The server may have it. It is reported, and sent
//     again only with Config.Resend.
//   - queued: it was not written completely, so the server cannot have it. The next connection sends it, after the
//     subscriptions.
//
// # Many clients
//
// A server that stops may lose thousands of clients at the same moment. They do not know of each other, not even within
// one process. So that they do not all reconnect at once, all waits are random. The waits also grow with the work that
// an attempt costs the server: see backoff.go. An attempt fails after 2 s without progress, or later if the server was
// too busy for the previous one. If INFO arrives late, the server is busy, and the client closes the connection even
// before the TLS handshake, which would cost the server much CPU time.
//
// # Sources
//
// The NATS client protocol, as nats-server 2.15 speaks it; TLS 1.2 and 1.3 (RFC 5246, RFC 8446); parallel attempts
// (RFC 8305); M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015.
package client
