package delivery

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"vigil/broker/internal/service"
	"vigil/internal/protocol/wire"
)

// A large message of a participant keeps its bytes and its place, for clients with and without headers.
func TestLargeMessageOfParticipant(t *testing.T) {
	const header = "NATS/1.0\r\nA: b\r\n\r\n"
	payload := strings.Repeat("x", service.MinLoan)
	small := func(sid string) string { return "MSG a " + sid + " 2\r\nhi\r\n" }
	plain := func(sid string) string { return fmt.Sprintf("MSG a %s ack %d\r\n%s\r\n", sid, len(payload), payload) }
	withHeader := func(sid string) string {
		return fmt.Sprintf("HMSG a %s ack %d %d\r\n%s%s\r\n", sid, len(header), len(header+payload), header, payload)
	}
	for takesHeaders, third := range map[bool]string{true: withHeader("1"), false: plain("1")} {
		a, conn := newTestAccount(), new(recordingConn)
		addClient(t, a, 1, fmt.Sprintf("CONNECT {\"verbose\":false,\"headers\":%v}\r\nSUB inbox 1\r\n", takesHeaders)).useConn(conn)
		p := &testClient{parser: wire.Parser{Side: wire.FromParticipant, MaxPayload: math.MaxInt}}
		p.Init(2, KindParticipant, p, &Grant{Table: a.table}, false)
		p.useConn(discardConn{})
		p.feed(t, small("inbox")+plain("inbox")+withHeader("inbox")+small("inbox"))
		if got, want := conn.String(), small("1")+plain("1")+third+small("1"); got != want {
			t.Errorf("headers %v: the client has got %d bytes, want %d; or other bytes", takesHeaders, len(got), len(want))
		}
	}
}
