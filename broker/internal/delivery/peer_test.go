package delivery

import (
	"bytes"
	"strings"
	"testing"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// recordingConn keeps all output. The test calls Out.OnWritable.
type recordingConn struct{ bytes.Buffer }

func (c *recordingConn) TryWrite(p []byte) (int, error) { return c.Write(p) }
func (c *recordingConn) CallWritable(bool)              {}

// testPeer is a peer without a socket.
type testPeer struct {
	*Peer
	t    *testing.T
	conn *recordingConn
}

// joinPeer adds a hub or a leaf node to the account.
func joinPeer(t *testing.T, a *testAccount, kind Kind, terms PeerTerms) testPeer {
	p := newTestPeer(t, a, kind, terms)
	p.Join()
	return p
}

func newTestPeer(t *testing.T, a *testAccount, kind Kind, terms PeerTerms) testPeer {
	c, conn := new(testClient), new(recordingConn)
	c.Init(100, kind, c, &Grant{Table: a.table}, false)
	c.useConn(conn)
	terms.LoopSubject, terms.Warn = LoopPrefix+"own", func(string, string, int, string, int) {}
	return testPeer{NewPeer(&c.Endpoint, terms), t, conn}
}

// send handles input from the peer as one batch.
func (p testPeer) send(input string) {
	p.t.Helper()
	p.client.BeginBatch()
	defer p.client.EndBatch()
	var op wire.Op
	for parser, rest := wire.NewHubParser(1000), []byte(input); len(rest) > 0; {
		n, err := parser.Next(rest, &op)
		if err != nil || n == 0 {
			p.t.Fatalf("%.100q: %v", rest, err)
		}
		rest = rest[n:]
		switch op.Kind {
		case wire.Sub:
			testenv.Must(p.t, p.Subscribe(&op))
		case wire.Unsub:
			p.Unsubscribe(&op)
		default:
			p.Publish(&op)
		}
	}
}

// expect checks the lines that the peer has got since the last call.
func (p testPeer) expect(lines ...string) {
	p.t.Helper()
	p.client.Out.OnWritable()
	if got, want := strings.TrimSpace(p.conn.String()), strings.Join(lines, "\r\n"); got != want {
		p.t.Errorf("the peer has got %q, want %q", got, want)
	}
	p.conn.Reset()
}

func TestRefusedSubscriptionKeepsThePeer(t *testing.T) {
	a := newTestAccount()
	leaf := joinPeer(t, a, KindLeafNode, PeerTerms{MaxSubscriptions: 1})
	leaf.send("LS+ a..b\r\nLS+ a\r\nLS+ b\r\n")
	leaf.expect("LS+ $LDS.own", "-ERR 'Invalid Subscription'", "-ERR 'maximum subscriptions exceeded'")
	addClient(t, a, 1, connectLine+"PUB b 1\r\nx\r\nPUB a 1\r\ny\r\n")
	leaf.expect("LMSG a 1", "y")
}

// A peer must not choose this broker for a queue group whose members are all suspect.
func TestSuspectMembersAreNotAnnounced(t *testing.T) {
	a := newTestAccount()
	first := addClient(t, a, 1, connectLine+"SUB jobs q 1\r\n")
	first.Watch.MarkSuspect()
	expect := joinPeer(t, a, KindHub, PeerTerms{}).expect
	expect("LS+ $LDS.own")

	second := addClient(t, a, 2, connectLine+"SUB jobs q 1\r\nSUB news 2\r\n")
	expect("LS+ jobs q 1", "LS+ news")
	second.Watch.MarkSuspect()
	expect("LS- jobs q")
	first.Watch.Heard()
	expect("LS+ jobs q 1")
	second.RemoveSubs()
	expect("LS- news")
	second.Watch.Heard()
	expect()
	second.feed(t, "SUB jobs q 1\r\n")
	expect("LS+ jobs q 2")
}

// A leaf node that has lost its login keeps its subscriptions until its next turn.
func TestSealedPeerGetsNoJobs(t *testing.T) {
	a := newTestAccount()
	terms := PeerTerms{MaxSubscriptions: 2}
	sealed, other := joinPeer(t, a, KindLeafNode, terms), joinPeer(t, a, KindLeafNode, terms)
	sealed.send("LS+ jobs q 1\r\nLS+ tasks q 1\r\n")
	other.send("LS+ jobs q 1\r\n")
	suspect, toSuspect := addClient(t, a, 1, connectLine+"SUB tasks q 1\r\n"), new(recordingConn)
	suspect.useConn(toSuspect)
	suspect.Watch.MarkSuspect()
	sealed.client.Out.Seal()

	const n = 30
	addClient(t, a, 2, connectLine+strings.Repeat("PUB jobs 0\r\n\r\nPUB tasks 0\r\n\r\n", n))

	other.client.Out.OnWritable()
	suspect.Out.OnWritable()
	jobs, tasks := strings.Count(other.conn.String(), "LMSG jobs"), strings.Count(toSuspect.String(), "MSG tasks")
	if jobs != n || tasks != n {
		t.Errorf("the other leaf node has got %d messages, and the suspect client %d; want %d each", jobs, tasks, n)
	}
}
