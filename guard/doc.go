// Package guard makes a connection of nats.go detect a dead server within 2 s, and reconnect at once. A program keeps its
// code and adds one option:
//
//	nc, err := nats.Connect(url,
//		nats.MaxReconnects(-1), // by default, nats.go stops reconnecting after 60 attempts
//		guard.Option(guard.Config{OnEvent: func(e connection.Event) { log.Print(e) }}), // must be the last option
//	)
//
// When a server's machine loses power, its connections stay open. nats.go then needs 4 to 6 minutes to detect that. The
// guard sends PINGs sooner, and reads the state of the TCP connection from the operating system. So it also detects a
// dead server while a write is blocked, and does not close a connection because the link is slow.
//
// # What happens when the server is silent
//
// The program gets the event Lost, with the cause. The connection is stale now, but the guard keeps it open: if the
// server is only paused, or the network interrupted for a moment, the server has queued messages for it. Meanwhile the
// guard tries to log in, at other servers first. What happens next:
//
//   - Data arrives on the stale connection: the guard keeps it, and the event is Resumed. With a single server, no message
//     was missed. In a cluster the event has a deaf window, because the server may have lost its routes.
//   - A login works at another server: the guard moves nats.go to it. But if the old server's machine still acknowledges
//     data, its process may only be paused. Then the guard first waits up to 5 s for the old server: see
//     Config.PausedWait. It does not wait if it has evidence that a proxy acknowledges the data.
//   - The same server answers on a new connection: the guard gives TCP the time to send the queued messages again. It
//     changes to the new connection sooner if a NAT or a firewall has forgotten the old one.
//   - Servers answer, but no login works: the guard keeps the stale connection, and keeps trying. The event Retrying has
//     the reason.
//   - No server answers for 8 s: the guard closes the connection. nats.go then buffers published messages, calls its
//     handlers, and tries to reconnect.
//
// After Lost, the guard holds published messages, up to nats.ReconnectBufSize, and sends them when a connection works
// again. Above that size, Publish waits. With TLS and WebSockets the guard cannot move messages to another connection:
// they go to the stale one, and Publish may wait. A paused server that the guard has left can still read its connection
// for 2 minutes. Those messages arrive late, after newer ones.
//
// # Missing nothing in a cluster
//
// Until nats.go is at another server, its subscriptions miss messages. Call [Subscribe] or [ChanSubscribe] in place of
// the methods of nats.Conn to subscribe at two servers from the start:
//
//	sub, err := guard.Subscribe(nc, "orders.>", func(m *nats.Msg) { ... })
//
// These subscriptions share one extra connection. It has the program's options, but none of its handlers, and is replaced
// after each reconnect. If one server fails, each message that reaches the other one is delivered once, after a gap of
// about 50 ms. The price is twice the traffic. The events Protected, Unprotected and LinesDiffer, and Status.Protection,
// show whether that holds now. Status.ProtectionErr has the reason if not, such as a refused subscription or login.
//
// The deaf window of Resumed describes the connection's ordinary subscriptions. A LinesDiffer with a deaf window reports
// discarded messages, or a guess about equal ones. The guard moves nats.go away from a server that answers only with proof
// that both connections carry one flow of messages: see docs/detection.md#two-servers.
//
// # Requests, buckets and streams
//
// A dead server also harms the clients of the other servers: it keeps its share of requests for a while, and its streams
// need new leaders. Wrap calls that are safe to repeat in [Repeat]. Give watches and pull consumers a heartbeat of 500 ms,
// as in the examples Watch and PullHeartbeat.
//
// # Events and errors
//
// Config.OnEvent gets the events of package connection: Connected, Suspect, Alive, Lost with its cause, Retrying,
// Resumed with the deaf window (the time in which messages may have been missed), Promise (the detection time has
// changed) and Closed. With TLS or a WebSocket, Event.Unconfirmed counts only bytes.
// nats.go calls the program's own handlers when
// the connection is closed. nats.DisconnectErrHandler gets a *connection.Loss. For a stale connection, errors.Is also
// finds nats.ErrStaleConnection in it.
//
// Use [Status] for health checks of your own. Or pass [Client] to package health, which serves health checks, and
// metrics for Prometheus. Its Stats.Dropped counts the messages that nats.go drops for slow subscriptions. The guard
// learns of those through the error handler. If the program sets one after guard.Option, that takes a few seconds.
//
// # Options and methods of nats.go that the guard changes
//
//   - nats.PingInterval: intervals below nats.go's default are ignored, since they cause false alarms.
//   - nats.ReconnectWait: nats.go does not wait if the guard has already found a server that answers.
//   - nats.IgnoreAuthErrorAbort: nats.MaxReconnects(-1) also sets it, because a server may not know a user for a while.
//   - Conn.Drain: if the connection is lost meanwhile, the messages that had arrived are still handled.
//   - Conn.Publish: on a slow link, it waits sooner, because the guard limits the unsent data in the kernel.
//
// Put guard.Option after all other options. nats.Connect returns an error if a later one replaces a hook of the guard:
// nats.SetCustomDialer, nats.InProcessServer or nats.ConnectHandler. With a later nats.Nkey the error is
// nats.ErrNkeyAndUser; importing this package adds the remedy to its text. All these options work as usual before
// guard.Option.
//
// The guard closes its trial login, and lets nats.go log in again. So your functions for credentials are called more
// than once. A token that works only once must come from nats.TokenHandler: the trial would use up a fixed one.
//
// # Limits
//
// The guard needs nats.go 1.44 or later. Before 1.49, it cannot choose the next server: nats.go tries its servers in
// order, which takes longer if several are dead.
//
// If one server of a cluster is cut off, or paused beyond Config.PausedWait, the guard changes to another one. A cut of
// 1.2 s can be enough, because TCP waits before it sends again. An ordinary subscription then misses the messages that
// the old server had queued. Without the guard, nats.go would wait, and receive them late.
//
// In a cluster, set MaxResetAttempts to 1 for ordered consumers of package jetstream: see [ConsumeErrHandler].
//
// Core NATS delivers at most once. Without a connection a subscriber misses messages, and data that nats.go had
// written when the server died may be lost. On systems without TCP_INFO, such as macOS or gVisor, the guard does not
// know why a server is silent. There it changes to another server as soon as a login works. While a write is blocked,
// only the progress of that write shows that the server is alive.
package guard
