// Package guard makes a connection of nats.go detect a dead server within 2 s, and reconnect at
// once. A program keeps its code and adds one option:
//
//	nc, err := nats.Connect(url,
//		nats.MaxReconnects(-1), // by default, nats.go stops reconnecting after 60 attempts
//		// This must be the last option.
//		guard.Option(guard.Config{OnEvent: func(e connection.Event) { log.Print(e) }}),
//	)
//
// When a server's machine loses power, its connections stay open. nats.go then needs up to 6
// minutes to detect that. The guard sends PINGs sooner, and reads the state of the TCP connection
// from the operating system. So it also detects a dead server while a write is blocked, and does
// not close a connection because the link is slow.
//
// # What happens when the server is silent
//
// The program gets the event Lost, with the cause. The connection is stale now, but the guard keeps
// it open: if the server is only paused, or the network interrupted for a moment, the server has
// queued messages for it. Meanwhile the guard tries to log in, at other servers first. What happens
// next:
//
//   - Data arrives on the stale connection: the guard keeps it, and the event is Resumed. With a
//     single server, no message was missed. In a cluster the event has a deaf window, because the
//     server may have lost its routes.
//   - A login works at another server: the guard moves nats.go to it. But if the old server's
//     machine still acknowledges data, its process may only be paused. Then the guard first waits
//     for Config.PausedWait. By default that is 5 s, but no wait if both servers have one address,
//     or with evidence that a proxy acknowledges the data.
//   - The same server answers on a new connection: the guard gives TCP the time to send the queued
//     messages again. It changes to the new connection sooner if a NAT or a firewall has forgotten
//     the old one.
//   - Servers answer, but no login works: the guard keeps the stale connection, until nats.go's own
//     PINGs end it after 4 to 6 minutes. It keeps trying, with waits of up to 6 s. The event
//     Retrying has the reason.
//   - No server answers for 8 s: the guard closes the connection. nats.go then buffers published
//     messages, calls its handlers, and tries to reconnect. If you set a longer Config.PausedWait,
//     a paused server gets that time.
//
// # The next server
//
// The server of the extra connection of [Subscribe] is the first choice. A server that was left for
// silence is the last one for 2 minutes, because its routes could deliver messages a second time.
// If a server does not answer within 0.5 s, the guard also tries the next one. Your own dialer is
// called one at a time: while it waits, no other server is dialled. If your ReconnectToServerCB
// chooses a server, nats.go dials that one, without a trial login there. Set that callback before
// guard.Option: otherwise the guard cannot choose the server in the other cases.
//
// Before the guard leaves a server that is cut off, it dials that server once more. A call of your
// own dialer cannot be cancelled, so this dial goes directly from the old connection's local
// address to its remote address. It is omitted if your dialer returns no TCP addresses, or if it
// wraps the socket of a WebSocket or of nats.TLSHandshakeFirst.
//
// The trial login has the options that nats.go has now, also after a change of Conn.Opts or
// SetServerPool. The guard closes it, and waits up to a round trip plus 250 ms until the server has
// freed its place. Then nats.go logs in.
//
//   - A failover has two logins, and three after Config.PausedWait. The trial adds about four round
//     trips, more with TLS.
//   - A token that works only once must come from nats.TokenHandler: the trial would use up a fixed
//     one.
//   - A refused trial calls none of nats.go's handlers. Renew credentials in their own callbacks,
//     not after a disconnect.
//
// # Published messages
//
// After Lost, the guard holds published messages, up to nats.ReconnectBufSize, and sends them when
// a connection works again. Above that size, Publish waits. Config.ResendUnacknowledged describes
// what happens to earlier messages.
//
// With TLS, a WebSocket or no reconnect buffer, messages go to the stale connection instead.
// Publish then waits if the socket is full. It also waits up to 2 s for each write, unless the
// server's machine is known to acknowledge data. With TLS or a WebSocket, a change of connections
// also drops nats.go's write buffer, up to 32 KiB.
//
// The guard leaves a paused server with a half-close. If that server continues within 2 minutes,
// and before Conn.Close, it still reads what was sent to it. Those messages arrive late, after
// newer ones. Every other silent server gets a reset, and the messages in the socket are discarded.
// A connection of your dialer needs the methods CloseWrite and SetLinger, or NetConn. Otherwise it
// can only be closed. If it hides its socket, the guard cannot see the data that waits in the
// kernel. A slow server can then look dead during a large upload.
//
// # Blocked writes
//
// A write blocks if the socket is full and its data is not held. As without the guard, it times out
// after nats.FlusherTimeout. If the socket has accepted a part of it, the connection ends with
// Lost. Otherwise Publish or the error handler gets the error.
//
// When the guard begins to hold messages, it interrupts a blocked write with a deadline. It also
// holds them if your dialer does TLS itself, but TLS cannot write after a timeout. So return the
// *tls.Conn, or give the dialer a method SkipTLSHandshake that returns true. The guard then lets
// the write wait.
//
// With neither TLS nor a WebSocket, two kinds of writes do not fail at their timeout. The guard
// holds them, and sends them when the socket has space:
//
//   - A write with a PING, of which the socket has accepted nothing. nats.go would discard it, and
//     still expect the PONG. Such writes are held up to 8 MiB above nats.ReconnectBufSize. Further
//     ones are discarded, as without the guard. A later PONG can then end their Conn.Flush.
//   - A write that waits for held messages, if the socket has accepted at least its size since the
//     previous write.
//
// With your dialer's TLS, a write waits for held messages while the socket accepts 16 KiB of them
// in each nats.FlusherTimeout. Otherwise the connection ends.
//
// After Lost, a write above nats.ReconnectBufSize first waits for the connection: up to 2 s in the
// first 8 s, and later up to nats.FlusherTimeout. That time is added to its timeout. A call can
// also wait for the write of the guard's PING, and then for its own.
//
// A WebSocket hides PINGs. If one times out there, Conn.Flush waits for the PONG of a later PING,
// until the next reconnect. So give a WebSocket a nats.FlusherTimeout far above the detection time,
// such as the default.
//
// # Close and Drain
//
// Conn.Close writes the held messages to the stale connection, if that is still open. If the socket
// is full, the guard tries that for up to nats.FlusherTimeout, or 2 s if the server's machine seems
// to be gone.
//
// If no PONG has confirmed the last published messages, Close then sends a PING, half-closes the
// socket, and waits for the PONG. That usually takes one round trip. After a full close, any data
// from the server would cause a reset, which discards the messages. The wait ends after a second
// without progress, unless the server is paused and owes the PONG for an earlier PING. An idle
// connection closes at once, and so does one after Conn.Flush.
//
// Conn.Close waits at most 5 s for both steps together. A nats.ClosedHandler from before [Option]
// is called after that wait. The event Closed counts the messages that may be lost in Unconfirmed.
// If there are any, both wait up to 100 ms more for OnEvent. A socket whose server is reachable
// and owes a PONG then keeps one goroutine until the server closes it, for at most 2 minutes.
// During a reconnect, Close may return at once: exit only after that handler or the event Closed.
//
// Before that, nats.go's own Close waits for a blocked write, as it does without the guard. It
// drops its last buffer if that write times out.
//
// Only a PONG confirms messages. In these cases, the guard gets no last one. The next event then
// counts the messages after the last PONG, although they have usually arrived:
//
//   - Close on a WebSocket, or behind a proxy that ends both directions at the first FIN. Call
//     Conn.Flush first, or use Conn.Drain.
//   - Close after a write has timed out, or if a backlog from the server delays the PONG for longer
//     than the wait.
//   - Close with TLS and a nats.FlusherTimeout of 0. With that timeout, the guard does not see a
//     Flush through TLS or a WebSocket either.
//   - Conn.ForceReconnect. Call Conn.Flush first. It waits at most 2 s, and only 200 ms without
//     progress. Only Linux shows progress. Without TLS or a WebSocket, this wait needs the method
//     CloseWrite or NetConn on the connection of your dialer.
//
// If the connection is lost during Conn.Drain, the messages that have arrived are still handled.
// nats.go then waits 10 s for the subscriptions, or nats.DrainTimeout if that is shorter, and 5 s
// for the last flush.
//
// # Missing nothing in a cluster
//
// Until nats.go is at another server, its subscriptions miss messages. Call [Subscribe] or
// [ChanSubscribe] in place of the methods of nats.Conn to subscribe at two servers from the start:
//
//	sub, err := guard.Subscribe(nc, "orders.>", func(m *nats.Msg) { ... })
//
// These subscriptions share one extra connection. It has the program's options, but none of its
// handlers, and is replaced after each reconnect. If one server fails, each message that reaches
// the other one is delivered once, after a gap of about 50 ms. The price is twice the traffic. The
// events Protected, Unprotected and LinesDiffer, and Status.Protection, show whether that holds
// now. Status.ProtectionErr has the reason if not, such as a refused subscription or login.
//
// The deaf window of Resumed describes the connection's ordinary subscriptions. A LinesDiffer with
// a deaf window reports discarded messages, or a guess about equal ones. The guard moves nats.go
// away from a server that answers only with proof that both connections carry one flow of messages:
// see docs/detection.md#two-servers.
//
// # The extra connection
//
//   - It is replaced after a reconnect because the new login may have other permissions.
//   - The guard closes it if a connection limit refuses the trial login or nats.go.
//   - It calls your functions for credentials, possibly while nats.go reconnects. It also calls
//     your dialer: give that a short timeout, because a reconnect waits for the call.
//   - If logins at an address are refused, or reach the program's own server, the wait there
//     doubles from 50 ms to 30 s.
//   - Each server sees one subscription. The second server does not deliver what the program's own
//     server refuses. An error for max_subscriptions names no subject, so each new subscription
//     then counts as refused until it gets a message.
//   - With allow_responses, only a connection that got a request can reply. So a replaced one stays
//     open for 5 s.
//
// # Requests, buckets and streams
//
// A dead server also harms the clients of the other servers: it keeps its share of requests for a
// while, and its streams need new leaders. Wrap calls that are safe to repeat in [Repeat]. Watches
// and pull consumers continue by themselves, after up to 30 s. A shorter heartbeat has a price: see
// the example PullHeartbeat.
//
// # Events and errors
//
// Config.OnEvent gets the events of package connection: Connected, Suspect, Alive, Lost with its
// cause, Retrying, Resumed with the deaf window (the time in which messages may have been missed),
// Promise (the detection time has changed) and Closed. It also gets Dropped, for held messages that
// the next server does not accept. With TLS or a WebSocket, Unconfirmed of Lost counts only bytes.
// nats.go calls the program's own handlers when the connection is closed. nats.DisconnectErrHandler
// gets a *connection.Loss. For a stale connection, errors.Is also finds nats.ErrStaleConnection in
// it.
//
// Use [Status] for health checks of your own. Or pass [Client] to package health, which serves
// health checks, and metrics for Prometheus. Its Stats.Dropped counts the messages that nats.go
// drops for slow subscriptions. The guard learns of those through the error handler. If the program
// sets one after guard.Option, that takes a few seconds.
//
// # Options and methods of nats.go that the guard changes
//
//   - nats.PingInterval: intervals below nats.go's default are ignored, since they cause false
//     alarms.
//   - nats.MaxPingsOutstanding: it is raised if nats.go would close the connection within
//     Config.PausedWait.
//   - nats.ReconnectWait: nats.go does not wait if the guard has already found a server that
//     answers.
//   - nats.IgnoreAuthErrorAbort: nats.MaxReconnects(-1) also sets it, because a server may not know
//     a user for a while.
//   - Conn.Publish: on a slow link, it waits sooner, because the guard limits the unsent data in
//     the kernel.
//
// Put guard.Option after all other options. nats.Connect returns an error if a later one replaces a
// hook of the guard: nats.SetCustomDialer, nats.InProcessServer or nats.ConnectHandler. With a
// later nats.Nkey the error is nats.ErrNkeyAndUser; importing this package adds the remedy to its
// text. All these options work as usual before guard.Option. A later nats.PingInterval below 2
// minutes is an error, too, and so is a second guard.Option.
//
// # Limits
//
// The guard needs nats.go 1.44 or later. Before 1.49, it cannot choose the next server: nats.go
// tries its servers in order. That matters only if several are dead. Each adds 0.5 s, or
// nats.Timeout if only its process hangs, and nats.go may wait for nats.ReconnectWait. With these
// releases, put nats.CustomReconnectDelay before guard.Option, or nats.go also waits when the guard
// has found a server.
//
// The guard reads private fields of nats.go by reflection: the write buffer, the TLS version, the
// login and TLS name of each server, the subscriptions, and the consumer of a Consume. If a release
// lacks one, the guard works without it. During Close, it adds its last PING to nats.go's list.
// [Subscribe] also writes private fields of its subscription, and the extra connection's counter of
// subscription IDs. Except within testing/synctest, it first tries these writes on a connection in
// memory. If nats.go reacts differently, it makes an unprotected Conn.Subscribe, and
// Status.ProtectionErr has the reason.
// "go doc vigil/guard/internal/natsprivate" lists all fields.
//
// If one server of a cluster is cut off, or paused beyond Config.PausedWait, the guard changes to
// another one, unless the cut is over by then. An ordinary subscription then misses the messages
// that the old server had queued. Without the guard, nats.go would wait, and receive them late.
//
// In a cluster, set MaxResetAttempts to 1 for ordered consumers that you read with Consume: see
// [ConsumeErrHandler].
//
// Core NATS delivers at most once. Without a connection a subscriber misses messages, and data that
// nats.go had written when the server died may be lost. On systems without TCP_INFO, such as macOS
// or gVisor, the guard does not know why a server is silent. There a server counts as paused if its
// machine accepts a new connection. While a write is blocked, only the progress of that write shows
// that the server is alive.
package guard
