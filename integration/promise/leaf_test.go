package promise_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/broker"
)

// leafLog receives the log of a broker that is a leaf node.
type leafLog chan logLine

type logLine struct {
	text     string
	reported time.Time
}

func (l leafLog) Write(p []byte) (int, error) {
	l <- logLine{string(p), time.Now()}
	return len(p), nil
}

// startLeaf starts a broker that is a leaf node of the nats-server with the address addr for clients.
func startLeaf(t *testing.T, addr string, secure *tls.Config) leafLog {
	t.Helper()
	host, _, err := net.SplitHostPort(addr)
	must(t, err)
	log := make(leafLog, 1000) // the broker logs repeated failures only once
	b, err := broker.Start(broker.Config{
		Port: broker.RandomPort, Logger: slog.New(slog.NewTextHandler(log, nil)),
		LeafRemotes: []broker.LeafRemote{{URLs: []string{fmt.Sprintf("nats-leaf://%s:%d", host, leafPort)}, TLS: secure}},
	})
	must(t, err)
	t.Cleanup(func() { must(t, b.Shutdown(context.Background())) })
	return log
}

// await returns the next line that contains text.
func (l leafLog) await(t *testing.T, text string) logLine {
	t.Helper()
	for timeout := time.After(patience); ; {
		select {
		case line := <-l:
			if strings.Contains(line.text, text) {
				return line
			}
		case <-timeout:
			t.Fatalf("the leaf node has not logged %q within %v", text, patience)
		}
	}
}

// check waits until the leaf node has reported the loss of its hub, and judges how long it took.
func (l leafLog) check(t *testing.T, stopped time.Time) {
	t.Helper()
	lost := l.await(t, "lost the hub")
	took := lost.reported.Sub(stopped)
	if took < 0 || took > promised || !strings.Contains(lost.text, "Stale Connection") {
		t.Errorf("hub hangs: the leaf node reported it after %v, promised are %v: %s", took, promised, lost.text)
	}
	t.Logf("hub hangs: the leaf node reported it within %v", took.Round(time.Millisecond))
}
