package brokertest

import (
	"vigil/broker"
	"vigil/internal/testkit/faultproxy"
)

// Config configures the broker of a test. All fields are optional: the zero Config means a broker with
// its defaults, without login and TLS. Do not change a Config after Start.
type Config struct {
	// Broker configures Vigil's broker: users, permissions, limits, PING interval, lame duck mode.
	// StartBackend and package natstest do not use this field. Some of its fields work differently
	// here:
	//
	//   - Host, Port, Listener, Listeners and the fields for monitoring have no effect.
	//   - Broker.TLS has an effect only if the field TLS below is set.
	//   - LameDuckGrace 0 means no grace period, and LameDuckDuration 0 means 1 s, so that tests need
	//     not wait.
	//   - Streams in Participants survive Restart if they are on disk. The new broker gets a new
	//     participant, on which jetstream.SetAccounts has an effect only at the next Restart.
	Broker broker.Config

	// User and Password, or Token, are the login that clients must use. Other clients get the error
	// 'Authorization Violation'. If all three are empty, no login is needed. A user needs a password.
	//
	// If Broker has Users or a Login, clients must use one of those logins instead. The login here is
	// then only used by Publish.
	User, Password, Token string

	// TLS makes the broker require TLS, as nats-server does. The broker gets a new certificate for
	// 127.0.0.1 and localhost. Clients must trust the authority that [Broker.CA] returns. Vigil's
	// broker takes all other TLS settings from Broker.TLS, for example whether clients need a
	// certificate.
	TLS bool

	// DropPackets makes the kernel drop the clients' packets after Crash, and during a BlackHole to
	// the broker. So their data is not acknowledged, as if the machine were off: see the package
	// comment. It needs Linux, and on new kernels root or CAP_NET_ADMIN. Elsewhere, and
	// in a testing/synctest bubble, Start fails the test.
	DropPackets bool

	// JetStream enables JetStream. Streams on disk are in a temporary directory of the test, and survive
	// Crash, Kill and Restart. For limits or accounts, leave it false, and add your own jetstream.New to
	// Broker.Participants. StartBackend does not use this field.
	JetStream bool
}

func (c *Config) login() faultproxy.Login {
	return faultproxy.Login{User: c.User, Password: c.Password, Token: c.Token}
}

// Direction is the direction in which a BlackHole holds data back.
type Direction = faultproxy.Direction

// The directions.
const (
	ToBroker   = faultproxy.ToBroker   // data from clients
	FromBroker = faultproxy.FromBroker // data from the broker
	Both       = faultproxy.Both       // both ways
)

// Backend is a broker for [StartBackend]. It has three methods:
//
//	InProcessConn() (net.Conn, error)   connects a client without a socket. Each write must wait
//	                                    until the broker has read it, as with net.Pipe.
//	LameDuck()                          announces to the clients that the broker will stop, closes
//	                                    their connections, and returns when the broker has stopped.
//	Stop()                              stops the broker at once, also during LameDuck, and returns
//	                                    when the broker has stopped. More than one call is harmless.
type Backend = faultproxy.Backend

// Reconnect is the result of AwaitReconnect: the times of the slowest client. It has the fields
//
//	Fault   string          the fault, such as "Crash: vanished without a FIN"
//	Noticed time.Duration   from the fault until the client reported, closed or replaced its old connection
//	Back    time.Duration   from the fault until the client had all its subscriptions again
//
// Noticed is 0 if the client had nothing to detect, because Kill, Reset or Restart closed the
// connection. It is also 0 if the fault ended before the client noticed it. With Config.DropPackets,
// only a report or a new connection that gets an answer shows it.
type Reconnect = faultproxy.Reconnect
