package doctorcmd

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/publisher"
)

func TestPausedServerIsExplained(t *testing.T) {
	const diagnosis = "the server accepts connections and does not answer: no INFO came within 2.00 s; it may be paused or overloaded"
	for url, want := range map[string]string{
		"nats://broker:4222": diagnosis,
		"nats://broker:4333": diagnosis + ", or this is its monitoring port",
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(context.Context, string, string) (net.Conn, error) {
				conn, silent := net.Pipe()
				t.Cleanup(func() { silent.Close() })
				return conn, nil
			}
			_, err := publisher.Connect(t.Context(), url, publisher.Config{Dial: dial})

			err = connectFailure(t.Context(), err, 5*time.Second)

			if e, ok := errors.AsType[*cli.StatusError](err); !ok || e.Status != output.StatusCritical || !strings.HasSuffix(err.Error(), url+": "+want) {
				t.Errorf("got %v, want a critical error with %q", err, want)
			}
		})
	}
}
