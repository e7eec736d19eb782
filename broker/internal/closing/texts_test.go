package closing

import (
	"fmt"
	"testing"

	"vigil/internal/protocol/wire"
)

// The client and the proxy have only the text of an -ERR to decide what has happened.
func TestClientsUnderstandTexts(t *testing.T) {
	type meaning struct{ endsConnection, refusesSub, isSubLimit, isLineLimit bool }
	var (
		ends       = meaning{endsConnection: true}
		refusesSub = meaning{refusesSub: true}
		staysOpen  = meaning{}
	)
	for text, want := range map[string]meaning{
		TextUnknownOperation:    ends,
		TextMaxPayload:          ends,
		TextMaxConnections:      ends,
		TextAccountConnections:  ends,
		TextInvalidProtocol:     ends,
		TextNoHeaders:           ends,
		TextAuthorization:       ends,
		TextAuthTimeout:         ends,
		TextUserExpired:         ends,
		TextAccountExpired:      ends,
		TextRevoked:             ends,
		TextStale:               ends,
		string(ReplacedByNewer): ends,

		TextControlLine:      {endsConnection: true, isLineLimit: true},
		TextMaxSubscriptions: {refusesSub: true, isSubLimit: true},

		fmt.Sprintf(TextTooManyTokens, "a.b"):  refusesSub,
		fmt.Sprintf(TextNoSubscription, "a.b"): refusesSub,
		fmt.Sprintf(TextNoQueue, "a.b", "q"):   refusesSub,

		TextInvalidSubject:                staysOpen,
		TextInvalidPublish:                staysOpen,
		fmt.Sprintf(TextNoPublish, "a.b"): staysOpen,
		fmt.Sprintf(TextNoReply, "a.b"):   staysOpen,
		TextRefused + "some reason":       staysOpen,

		"": staysOpen, // no -ERR
	} {
		e := wire.ErrText(wire.TextOfErr([]byte("'" + text + "'")))
		got := meaning{e.EndsConnection(), e.RefusesSub(), e.IsSubLimit(), e.IsLineLimit()}
		if got != want {
			t.Errorf("%q: %+v, want %+v", text, got, want)
		}
	}
}
