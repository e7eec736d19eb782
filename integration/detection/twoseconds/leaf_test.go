//go:build slow

package twoseconds_test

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
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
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

// nextHubTime is the longest time from the loss of a hub to the connection with the next one.
const nextHubTime = 500 * time.Millisecond

// startNextHub starts a broker with a leaf port, and returns its URL.
func startNextHub(t *testing.T, withTLS bool) string {
	t.Helper()
	port := &broker.LeafPort{Host: "127.0.0.1", Port: broker.RandomPort}
	if withTLS {
		ca, err := pki.NewCA()
		testenv.Must(t, err)
		port.TLS = new(broker.TLS)
		port.TLS.Config, err = ca.Server(port.Host)
		testenv.Must(t, err)
	}
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, LeafPort: port})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
	return "nats-leaf://" + b.LeafAddr().String()
}

// startLeaf starts a broker that is a leaf node of the nats-server with the address addr for clients. It also has the
// address of another hub.
func startLeaf(t *testing.T, addr string, secure *tls.Config) leafLog {
	t.Helper()
	host, _, err := net.SplitHostPort(addr)
	testenv.Must(t, err)
	log := make(leafLog, 1000) // the broker logs repeated failures only once
	urls := []string{fmt.Sprintf("nats-leaf://%s:%d", host, leafPort), startNextHub(t, secure != nil)}
	b, err := broker.Start(broker.Config{
		Port: broker.RandomPort, Logger: slog.New(slog.NewTextHandler(log, nil)),
		LeafRemotes: []broker.LeafRemote{{URLs: urls, TLS: secure}},
	})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
	log.await(t, "connected to the hub")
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

// check waits until the leaf node has lost its hub and reached the next one, and judges how long it took. It does
// nothing if l is nil.
func (l leafLog) check(t *testing.T, fault string, stopped time.Time) {
	t.Helper()
	if l == nil {
		return
	}
	var lost, detected logLine
	if fault == "hangs" { // as the clients do, the leaf node reports a paused server at once, and then waits for it
		detected = l.await(t, "waiting for the paused server")
		lost = l.await(t, "lost the hub")
	} else {
		lost = l.await(t, "lost the hub")
		detected = lost
	}
	took := detected.reported.Sub(stopped)
	if took < 0 || took > promised || !strings.Contains(lost.text, "Stale Connection") {
		t.Errorf("hub %s: the leaf node reported it after %v, promised are %v: %s", fault, took, promised, lost.text)
	}
	next := l.await(t, "reached the hub again").reported.Sub(lost.reported)
	if next > nextHubTime {
		t.Errorf("hub %s: the leaf node reached the next hub after %v, want at most %v", fault, next, nextHubTime)
	}
	t.Logf("hub %s: the leaf node reported it within %v, and reached the next hub %v later", fault, took.Round(time.Millisecond), next.Round(time.Millisecond))
}
