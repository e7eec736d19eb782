package proxy

import (
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/connection"
)

func TestRefusedCertificateComesBeforeAnUnreachableServer(t *testing.T) {
	st := newStatus()
	refusal := &connection.Loss{Cause: connection.CauseTLS, Server: "a", At: time.Now(), Err: errors.New("tls: bad certificate")}
	st.attemptFailed(refusal)
	st.attemptFailed(&connection.Loss{Cause: connection.CauseRefused, Server: "b", At: time.Now()})
	if _, got := st.worst(); !errors.Is(got, refusal) {
		t.Errorf("got %v, want %v", got, refusal)
	}
	for range 2 {
		if note := (<-st.events).Note; !strings.Contains(note, "certificate") {
			t.Errorf("the note lacks the certificate: %s", note)
		}
	}
}
