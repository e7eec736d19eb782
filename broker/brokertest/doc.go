// Package brokertest starts a broker for a test, and injects faults into it. So the test finds out
// whether a client detects that the broker has vanished, and reconnects. It works with any NATS
// client, in this process or in another one:
//
//	func TestOrdersSurviveABrokerCrash(t *testing.T) {
//		b := brokertest.Start(t)        // or natstest.Start(t), for a real nats-server
//		orders := subscribe(t, b.URL()) // your code; it returns a channel
//		soon := brokertest.Within(20 * time.Second)
//		b.AwaitSubscribers(t, "orders.>", 1, soon)
//
//		b.Crash(t)            // the broker vanishes without a FIN
//		b.AwaitStale(t, soon) // the subscriber must notice by itself
//		b.Restart(t)
//		b.AwaitReconnect(t, soon)
//
//		b.Publish(t, "orders.new", []byte("3 apples"))
//		select {
//		case <-orders:
//		case <-time.After(20 * time.Second):
//			t.Fatal("the subscriber has reconnected, but receives nothing")
//		}
//	}
//
// This needs no container, no privilege and no fixed port. Tests may run in parallel, and a test may
// start several brokers.
//
// Start runs Vigil's own broker. Package natstest does the same with a real nats-server, also with a
// cluster and with JetStream. StartBackend runs any other broker.
//
// # Faults
//
// b.Freeze(t) affects all clients of the broker b. b.Client("orders").Freeze(t) affects only the
// client with this connection name (nats.Name in nats.go), and b.Conn(id).Freeze(t) only one
// connection.
//
//	fault                  what the client sees                         ended by
//	Crash                  its connection stays open, but nothing       Restart; for one
//	                       arrives; new connections get no answer       client Heal
//	Kill                   its connection is closed (FIN), and new      Restart
//	                       ones are refused
//	LameDuck               the broker announces that it will stop,      Restart
//	                       and later closes the connection
//	Reset                  its connection is reset (RST)                happens once
//	CutAt                  its connection is closed within a message    happens once
//	Freeze                 it gets no answer while the broker's         Thaw
//	                       process is stopped
//	BlackHole              data does not arrive, in one direction or    Heal
//	                       in both
//	Latency, Bandwidth     all data arrives late, or slowly             Heal
//	SlowReader             it reads slowly, so its messages are         Heal
//	                       queued in the broker
//	RefuseConnects         new connections are refused                  Heal
//	AcceptAndSayNothing    new connections are accepted, but get no     Heal
//	                       answer
//
// LameDuck, RefuseConnects and AcceptAndSayNothing are only for the whole broker.
//
// # Wait
//
// Do not sleep in a test. These methods wait until:
//
//	AwaitConnect        a client is connected
//	AwaitSubscribers    subscriptions are in effect, or readers of streams have sent pull requests
//	AwaitStale          the clients have detected that the broker is silent
//	AwaitReconnect      the clients are connected again, with all their subscriptions
//	AwaitIdle           no more messages are sent
//
// AwaitStale and AwaitReconnect wait for all clients that were connected when the fault
// began. With [By] they wait only for the clients with one name. In a cluster, each wait sees the
// clients of all servers.
//
// A client counts as connected once the broker has handled its first PING or SUB.
//
// Limit each wait with [Within]. Otherwise it lasts until the test's deadline, and a client that needs
// minutes passes. End the test with a message that must arrive: a client can be subscribed and read nothing.
//
// A wait that fails names the clients that are missing, and shows the latest events:
//
//	waited 5s for 2 clients to be back after Crash: 1 is not: "orders" (connection 1) is connected again (connection 4), but not subscribed to orders.>
//	what the broker saw, with the time since its start:
//	   1.000s  broker        Crash: vanished without a FIN; connections stay open
//	   2.500s  1 orders      closed its connection, 2.500s after its last data
//	   …
//
// A test that fails also logs the name of a file. It contains all events, and the protocol lines
// that were sent on each connection.
//
// # Lost messages
//
// [Broker.Publish] gives each message a number. [Broker.Missed] returns the numbers of the messages
// that were sent to no client. [Broker.AssertDelivered] checks that the client got each message
// exactly once; the test passes the numbers of the messages that the client got.
//
// # All faults at once
//
// [Suite] tries every fault on a client. It logs a table with the result and the client's times
// for each fault.
//
// # Virtual time
//
// nats.go with its defaults takes six minutes to detect a crash. A test with testing/synctest
// needs only milliseconds for this. In such a test, called a bubble, time is virtual: the clock
// jumps ahead when all goroutines wait.
//
//	synctest.Test(t, func(t *testing.T) {
//		b := brokertest.Start(t)
//		nc, err := nats.Connect("", nats.InProcessServer(b)) // Vigil's clients: Config.Dial = b.Dial
//		…
//		b.Crash(t)
//		b.AwaitStale(t, soon)
//		time.Sleep(5 * time.Minute) // nats.go gives up meanwhile, unless it has MaxReconnects(-1)
//		b.Restart(t)
//		b.AwaitReconnect(t, soon)
//		… // publish a message that must arrive, as above
//	})
//
// A bubble has no sockets, so the client must run in this process and be created in the bubble.
// Such a test should not be parallel: nats.go shares timers between all its connections, and a
// timer must not be used outside of its bubble.
//
// Virtual time stops while a goroutine waits for a mutex, and nats.go holds its mutex during a login. So a bubble can
// hang if a fault such as Latency delays a reconnect while the program or the guard calls nats.go. Test that in real time.
//
// # Clients that rely on TCP
//
// After a Crash the kernel of this machine still acknowledges the data that a client sends. This
// makes no difference to a client that sends PINGs and waits for the PONG. But a client that relies
// on TCP keep-alive, TCP_USER_TIMEOUT or write errors does not detect the crash. To test such a
// client, set Config.DropPackets: the Linux kernel then drops the client's packets. New kernels
// allow this only to root, or with CAP_NET_ADMIN.
package brokertest
