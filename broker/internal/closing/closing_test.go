package closing

import (
	"errors"
	"io"
	"net"
	"testing"
)

func TestViolations(t *testing.T) {
	for _, c := range []struct {
		violation Violation
		reason    Reason
		ending    string
	}{
		{Violation{Text: TextMaxPayload}, payloadExceeded, "protocol"},
		{Violation{Text: TextAuthorization}, Unauthorized, "refused"},
		{Violation{Text: TextAuthTimeout}, AuthTimeout, "refused"},
		{Violation{Cause: ErrPeerError}, parseError, "protocol"},
		{Violation{Cause: errors.New("wrong arguments")}, ProtocolError, "protocol"},
	} {
		reason := c.violation.Reason()
		if ending := EndingNames[reason.Ending()]; reason != c.reason || ending != c.ending {
			t.Errorf("%#v: %q and %s, want %q and %s", c.violation, reason, ending, c.reason, c.ending)
		}
	}
}

func TestReadReason(t *testing.T) {
	for err, want := range map[error]Reason{io.EOF: ClientClosed, net.ErrClosed: ClientClosed, io.ErrNoProgress: ReadError} {
		if got := ReadReason(err); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}
