package delivery

import (
	"bytes"
	"math"
	"strings"
	"testing"
)

// recordingConn keeps all output. The test calls Out.OnWritable.
type recordingConn struct{ bytes.Buffer }

func (c *recordingConn) TryWrite(p []byte) (int, error) { return c.Write(p) }
func (c *recordingConn) CallWritable(bool)              {}

// joinHub adds a hub to the account. expect checks the lines that the hub has got since the last call.
func joinHub(t *testing.T, a *testAccount) (expect func(lines ...string)) {
	hub, conn := new(testClient), new(recordingConn)
	hub.Init(100, KindHub, hub, &Grant{Table: a.table}, false)
	hub.useConn(conn)
	NewPeer(&hub.Endpoint, PeerTerms{MaxSubscriptions: math.MaxInt, LoopSubject: LoopPrefix + "own"}).Join()
	return func(lines ...string) {
		t.Helper()
		hub.Out.OnWritable()
		if got, want := strings.TrimSpace(conn.String()), strings.Join(lines, "\r\n"); got != want {
			t.Errorf("the hub has got %q, want %q", got, want)
		}
		conn.Reset()
	}
}

// A peer must not choose this broker for a queue group whose members are all suspect.
func TestSuspectMembersAreNotAnnounced(t *testing.T) {
	a := newTestAccount()
	first := addClient(t, a, 1, connectLine+"SUB jobs q 1\r\n")
	first.Watch.MarkSuspect()
	expect := joinHub(t, a)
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
