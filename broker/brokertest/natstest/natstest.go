// Package natstest starts a real nats-server for a test, and injects faults into it. The server runs in
// the process of the test. All faults and methods of package brokertest work with it:
//
//	b := natstest.Start(t)
//	b := natstest.Start(t, natstest.Config{JetStream: true})
//	b := natstest.Start(t, natstest.Config{File: "nats.conf"}) // with the accounts and limits of that file
//	brokers := natstest.StartCluster(t, 3)
//
// [Reload] changes the configuration while clients are connected. [Server] returns the
// *server.Server, for everything else that nats-server can do.
//
// A single server also works in a testing/synctest bubble, but a cluster does not. Nor does a stream:
// nats-server then waits on a channel from outside the bubble, which stops virtual time. In a bubble,
// LameDuck stops the server at once.
package natstest

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
)

// Config configures the nats-server of a test. All fields are optional: the zero Config means a server
// with its defaults.
type Config struct {
	// Config has the login, TLS and DropPackets. Its field Broker has no effect.
	brokertest.Config

	// JetStream enables JetStream. Its streams survive Crash and Restart. Config.JetStream does the same.
	JetStream bool

	// File is the name of a nats-server configuration file. You can use the file of your production
	// server. Its accounts, logins, permissions and limits are used.
	//
	// Settings that name anything outside of the test are ignored: ports, TLS, routes, gateways, leaf nodes,
	// WebSocket, MQTT, logs, the PID file, and JetStream's directory and encryption. Their files and
	// environment variables need not exist. So client certificates are no login here. A resolver knows the
	// accounts of resolver_preload, and copies of those in its directory; its URL is not used.
	//
	// With verify_and_map, a user without a password, such as "CN=admin", logs in with only its name. So a test
	// can check that user's permissions, but not that a program has its certificate.
	//
	// If the file has a login, clients must use it. User and Password, or Token, are then only for Publish:
	// set them to a login of the file. Publish cannot log in with an NKey or a JWT.
	File string

	// Server, if set, is called before each start and can change the options of nats-server, except
	// the port for clients, TLS and the handling of signals. The faults have no effect on a listener that
	// it adds, such as one for WebSocket.
	Server func(*server.Options)
}

// Start starts a nats-server, and stops it at the end of the test. Pass at most one Config.
func Start(t testing.TB, cfg ...Config) *brokertest.Broker {
	t.Helper()
	return newCluster(1).start(t, 0, first(cfg))
}

// first returns the optional argument cfg, or the zero Config.
func first(cfg []Config) (c Config) {
	if len(cfg) > 0 {
		c = cfg[0]
	}
	return c
}

// StartCluster starts n nats-servers that form a cluster, and returns when all are connected to each
// other. Pass at most one Config.
//
// Each Broker is one of the servers. Its faults affect only its clients, not its connections to the
// other servers. For the other servers, even a Crash is a normal end of the connection. Restart returns when
// the server is connected to the others again. With JetStream the servers also elect leaders; neither
// StartCluster nor Restart waits for this.
//
// The waits, Missed, AssertDelivered and Timeline of each Broker see the whole cluster, also a client that
// has moved to another server.
func StartCluster(t testing.TB, n int, cfg ...Config) []*brokertest.Broker {
	t.Helper()
	brokers := make([]*brokertest.Broker, n)
	c := newCluster(n)
	c.hasRoutes = true
	for i := range n {
		brokers[i] = c.start(t, i, first(cfg))
	}
	return brokers
}

// Server returns the nats-server of b, which must come from [Start] or [StartCluster]. If the server is
// down, Server fails the test. After a Restart, it returns another server. Do not stop the server
// yourself: use the faults of b.
func Server(t testing.TB, b *brokertest.Broker) *server.Server {
	t.Helper()
	return runningBackend(t, b).server
}

// runningBackend returns the running backend of b, or fails the test.
func runningBackend(t testing.TB, b *brokertest.Broker) backend {
	t.Helper()
	n, ok := b.Backend().(backend)
	if !ok {
		t.Fatal("natstest: no nats-server runs behind this broker: restart it first, or start it with natstest.Start")
	}
	return n
}

// Reload changes the configuration of a running nats-server, as "nats-server --signal reload" does. It
// reads Config.File again. If change is not nil, it is called with the options, now and before each
// later start. If nats-server cannot change an option while it runs, Reload fails the test.
//
// Clients stay connected if the new configuration allows them, with one exception: nats-server closes the
// connections of a single user. That is authorization { user, password } in a file, or Config.User if no file
// has a login. Use a file with a list of users to avoid that.
func Reload(t testing.TB, b *brokertest.Broker, change func(*server.Options)) {
	t.Helper()
	n := runningBackend(t, b)
	if change != nil {
		n.settings.addChange(change)
	}
	o, err := n.settings.options(n.addr)
	if err == nil {
		err = n.reload(o)
	}
	if err != nil {
		t.Fatalf("natstest: reload: %v", err)
	}
}
