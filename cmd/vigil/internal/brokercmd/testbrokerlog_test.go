package brokercmd

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

// There are more clients than the broker has warnings for, so it also counts the rest.
func TestKillWithQueuedOutputLogsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		network := memnet.New()
		network.SetBuffer(4 << 10)
		l, err := network.Listen("broker:4222")
		testenv.Must(t, err)
		b, err := broker.Start(broker.Config{Listener: l, Logger: testBrokerLogger(&log)})
		testenv.Must(t, err)
		for range 30 {
			c, err := network.DialContext(t.Context(), "tcp", "broker:4222")
			testenv.Must(t, err)
			_, err = io.WriteString(c, "CONNECT {}\r\nSUB a 1\r\nPUB a 9000\r\n"+strings.Repeat("x", 9000)+"\r\n")
			testenv.Must(t, err)
		}
		synctest.Wait()
		killed, kill := context.WithCancel(t.Context())
		kill()
		_ = b.Shutdown(killed)
		b.WaitForShutdown()
		if log.Len() > 0 {
			t.Error(log.String())
		}
	})
}
