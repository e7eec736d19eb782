// This file describes how the guard works, for its reviewers and developers. The manual for users
// is in doc.go.
//
//	program ─► nats.go ─► TLS, WebSocket ─► transport ═══ server
//	            ▲   ▲                        │     ▲
//	            │   └───── send a PING ──────┤     │ End
//	            │                      stale ▼     │
//	            └──── the next server ────── guard ┘
//
// The guard is nats.go's dialer, and wraps each socket in a transport. A transport makes nats.go
// send PINGs, and becomes stale if its server stays silent. The guard then looks for a server that
// accepts the login, and ends the stale transport. nats.go reconnects as after any error, and the
// guard's dialer returns a connection to that server.
//
// A stale transport stays open until then, and is kept if its server answers again. A server that
// seems to be paused gets a failover.PausedWait for that. If no server answers within
// lines.MaxSearch, or a longer wait that the user has set, the guard ends the transport, and
// nats.go searches by itself.
//
// # Packages
//
// Imports point down this list. A package calls up only through an interface or a function that it
// is given. In twolines and transport, that interface is Host.
//
//	guard                  the API, the hooks in nats.Options, the search for a server, events
//	internal/twolines      subscriptions at two servers, and the merger of their messages
//	internal/transport     the net.Conn below nats.go: PINGs, held messages, closing
//	internal/natsprivate   all uses of nats.go's private state, of reflection and of unsafe
//
// Review natsprivate most closely. Its comment lists each field. The other packages import neither
// reflect nor unsafe. So natsprivate also has the reflection on public options that older releases
// lack.
//
// The guard makes few decisions itself. It shares these packages in vigil/internal/client with
// Vigil's own clients:
//
//	liveness   whether a connection is stale, and what an event may claim
//	lines      which connections to keep
//	search     when to try which server, and which servers refuse the login
//	merge      which messages of two connections are new
//	takeback   what happens to the data in an old socket
//	repeat     when Repeat calls its function again
//	stall      which subscriptions have a handler that hangs
//
// In these packages, "line" means a connection:
//
//	own line     the program's connection
//	spare line   the connection that Subscribe adds; "second line" in the API and the manual, and
//	             "extra connection" in the guard
//	probe        the connection to a candidate for nats.go's next server
//
// # A failover, step by step
//
//	hooks.go, dial.go          nats.go dials through the guard, and gets a transport
//	follow.go                  nats.go has logged in, so the transport begins to send PINGs
//	host_transport.go          the transport reports that it is stale
//	driver.go                  passes that to a lines.Machine, and carries out its actions
//	events.go                  reports the loss
//	search.go, trial.go        log in at each server, the old one last; order.go ranks them
//	recheck.go                 tries the old server once more; in a cluster, during the search
//	driver.go                  ends the transport
//	choice.go, candidate.go    make nats.go dial the server that has answered, if it allows that
//	events.go, outage.go       report the deaf window after the next PONG
//
// The extra connection is a nats.Conn with a guard of its own, whose parent is the program's guard
// (extra.go).
//
// # Locks
//
// "nats.go's lock" always means Conn.mu. Locks are taken in this order:
//
//	nats.go's lock ─┬─► the merger's locks ────────────┬─► guard.mu ─► a transport's brief locks
//	                └─► a transport's locks for writes ┘
//
// Package transport's comment names its locks. nats.go calls handlers of the program while it holds
// Conn.subsMu, and those may call Status. So the guard never waits for subsMu with guard.mu held.
//
// A blocked write holds nats.go's lock. So the detection and the end of a stale transport must not
// depend on a method of nats.Conn. They use copies of nats.go's state (servers.go,
// transport.Client). A PING may wait for the lock, in a goroutine of its own. End must know whether
// the program drains. Right after Connect that needs the lock, so End waits at most 200 ms for it.
//
// The suffix Locked means that the caller holds the receiver's mu, unless the function's comment
// names another lock. If the receiver has no mu, the lock is guard.mu in this package, Merger.mu in
// twolines, and that of the nats.Subscription in natsprivate.
//
// # Why not another design
//
// The guard could decrypt TLS itself, and merge bytes and not messages. That would break
// Conn.TLSConnectionState, and need a WebSocket of its own.
//
// Subscribe could use only public API. The merge would then see a message only when the handler
// does, so a slow handler would end the protection.
//
// # Releases of nats.go
//
// relies_test.go tests the public behaviour that the guard needs, and that nats.go does not
// document. Its TestNATSGoVersions runs the guard's tests with old and new releases.
//
// natsprivate.CheckWrites tests the private behaviour at run time, before the first write of a
// field. Within testing/synctest, it can compare only names and types. TestAlteredNATSGo shows that
// it refuses a changed nats.go, and TestCheckAcceptsEachRelease that it accepts each real one.

package guard
