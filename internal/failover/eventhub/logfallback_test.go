package eventhub_test

import (
	"errors"
	"log"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/eventhub"
)

func TestDefaultLogHasTheReasonOfFailingAttempts(t *testing.T) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out) // the initial slog.Default() writes there
	l, now := eventhub.DefaultLog("guard", ""), time.Now()
	servers := []string{"down", "refusing"}
	errs := []error{errors.New("nats: authorization violation"), errors.New("connection refused")} // of the other server
	i := 0
	failFor := func(seconds, wantRecords int) {
		t.Helper()
		out.Reset()
		for range seconds {
			now = now.Add(time.Second)
			l.Write(connection.Event{Kind: connection.EventRetrying, At: now, Next: now, Server: servers[i%2], Err: errs[i%2]})
			i++
		}
		if strings.Count(out.String(), "\n") != wantRecords || strings.Contains(out.String(), "connection refused") {
			t.Errorf("want %d records with the refused login in %d s:\n%s", wantRecords, seconds, &out)
		}
	}
	failFor(9, 0)
	failFor(2, 1)
	failFor(120, 2)
	l.Write(connection.Event{Kind: connection.EventConnected, At: now})
	failFor(10, 0)
	failFor(1, 1)
}

func TestReportHasTheRefusalBeforeAnUnreachableServer(t *testing.T) {
	var hub eventhub.Hub
	now := time.Now()
	refusal := &connection.Loss{Cause: connection.CauseAuth, Server: "a", Err: &connection.AuthError{Text: "no"}}
	for _, loss := range []*connection.Loss{refusal, {Cause: connection.CauseRefused, Server: "b"}} {
		hub.Emit(connection.Event{Kind: connection.EventRetrying, At: now, Err: loss})
	}
	if got := hub.Complete(connection.Report{}, now).AttemptErr; !errors.Is(got, refusal) {
		t.Errorf("got %v, want %v", got, refusal)
	}
}
