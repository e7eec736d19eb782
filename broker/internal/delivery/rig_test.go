package delivery

import (
	"math"
	"testing"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/outbox"
	"vigil/broker/internal/stale"
	"vigil/heartbeat"
	"vigil/internal/protocol/wire"
)

// testAccount is an account without a broker.
type testAccount struct {
	table   *Table
	checker *stale.Checker
}

func newTestAccount() *testAccount {
	return &testAccount{NewTable("test", Domain{}), stale.NewChecker(stale.Pings{Heartbeat: heartbeat.Within(time.Minute)})}
}

// testClient is a client without a socket. It is its own host, which has no features.
type testClient struct {
	Endpoint
	Host   // nil: the tests need only the methods below
	conn   outbox.Conn
	parser wire.Parser
}

func (c *testClient) IsUnsafeReply([]byte) bool { return false }
func (c *testClient) LinksOf(_, _ []byte) Links { return nil }
func (c *testClient) LogDenied(string, []byte)  {}
func (c *testClient) Refusal([]byte) []byte     { return nil }
func (c *testClient) CountNoSubscribers(uint64) {}
func (c *testClient) RunBlocking(f func())      { f() }
func (c *testClient) KeepPolling()              {}

// watchedClient is the part of stale.Conn that the tests need.
type watchedClient struct {
	stale.Conn
	client *testClient
}

func (w watchedClient) SuspicionChanged() { w.client.AnnounceSuspicion() }

const connectLine = "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true}\r\n"

// addClient returns a client that has sent input. Its output is discarded.
func addClient(t testing.TB, a *testAccount, id uint64, input string) *testClient {
	c := new(testClient)
	c.Init(id, KindClient, c, &Grant{Table: a.table, MaxSubscriptions: math.MaxInt}, false)
	c.Watch.Init(a.checker, watchedClient{client: c})
	c.useConn(discardConn{})
	c.feed(t, input)
	return c
}

func (c *testClient) useConn(conn outbox.Conn) {
	c.conn = conn
	c.Out.Init(conn, outbox.Options{MaxPending: 64 << 20, WriteDeadline: time.Hour, Account: &c.Memory, OnClose: func(closing.Reason) {}})
}

// feed handles input as one batch.
func (c *testClient) feed(t testing.TB, input string) {
	c.BeginBatch()
	var op wire.Op
	for rest := []byte(input); len(rest) > 0; {
		n, err := c.parser.Next(rest, &op)
		if err != nil || n == 0 {
			t.Fatalf("%.100q: %v", rest, err)
		}
		rest = rest[n:]
		todo, violation := c.Handle(&op)
		if todo == LogIn {
			violation = c.AcceptConnect()
		}
		if violation != nil {
			t.Fatal(violation)
		}
	}
	c.EndBatch()
}

// discardConn takes all output.
type discardConn struct{}

func (discardConn) TryWrite(p []byte) (int, error) { return len(p), nil }
func (discardConn) CallWritable(bool)              {}
