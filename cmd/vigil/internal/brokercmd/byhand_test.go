package brokercmd

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/embedded"
	"vigil/internal/testkit/faultproxy"
)

// startInMemory starts a test broker without a socket. Its nth start fails with startErrors[n].
func startInMemory(t *testing.T, startErrors map[int]error) *faultproxy.Proxy {
	t.Helper()
	starts := 0
	proxy, err := faultproxy.Start(faultproxy.Config{
		InMemory: true,
		StartBroker: func(addr net.Addr) (faultproxy.Backend, error) {
			starts++
			if err := startErrors[starts]; err != nil {
				return nil, err
			}
			return embedded.Start(broker.Config{}, faultproxy.Login{}, addr)
		},
	})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, proxy.Close()) })
	return proxy
}

func wantLines(t *testing.T, got string, want ...string) {
	t.Helper()
	if joined := strings.Join(want, "\n") + "\n"; got != joined {
		t.Errorf("printed\n%swant\n%s", got, joined)
	}
}

func TestEachLineIsOneEnter(t *testing.T) {
	for name, input := range map[string]string{
		"LF":                   "\n\n\n",
		"CRLF":                 "\r\n\r\n\r\n",
		"a long line":          strings.Repeat("x", 100_000) + "\n\n\n",
		"text without a break": "\n\n\nx",
	} {
		t.Run(name, func(t *testing.T) {
			proxy := startInMemory(t, nil)
			var out strings.Builder
			crashByHand(t.Context(), proxy, strings.NewReader(input), &out)
			wantLines(t, out.String(), promptRunning, promptCrashed, promptRunning, promptCrashed, endOfInput(io.EOF))
			if proxy.Backend() != nil {
				t.Error("the broker runs")
			}
		})
	}
}

func TestByHandReportsErrors(t *testing.T) {
	proxy := startInMemory(t, map[int]error{2: errors.New("no memory")})
	unreadable := errors.New("not a terminal")
	var out strings.Builder
	crashByHand(t.Context(), proxy, io.MultiReader(strings.NewReader("\n\n\n"), iotest.ErrReader(unreadable)), &out)
	wantLines(t, out.String(), promptRunning, promptCrashed, "That has failed: restart: no memory", promptCrashed, promptRunning, endOfInput(unreadable))
}

func TestByHandFollowsTheControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := startInMemory(t, nil)
		in, keyboard := io.Pipe()
		var out strings.Builder
		var running sync.WaitGroup
		// Ends when the keyboard is closed; the test waits for it.
		running.Go(func() { crashByHand(t.Context(), proxy, in, &out) })
		enter := func() error {
			_, err := io.WriteString(keyboard, "\n")
			return err
		}
		kill := func() error { return proxy.Kill(faultproxy.Scope{}) }
		for _, step := range []func() error{kill, enter, enter, proxy.Restart, proxy.LameDuck, enter, keyboard.Close} {
			synctest.Wait()
			testenv.Must(t, step())
		}
		running.Wait()
		wantLines(t, out.String(), promptRunning, promptStopped, promptRunning, promptCrashed, promptRunning, promptStopped, promptRunning, endOfInput(io.EOF))
	})
}

func TestClientPort(t *testing.T) {
	for _, c := range []struct {
		flags   testBroker
		hasFlag bool
		want    uint16
	}{
		{testBroker{}, false, 0},
		{testBroker{byHand: true}, false, 4222},
		{testBroker{byHand: true, port: 5000}, true, 5000},
		{testBroker{byHand: true}, true, 0},
		{testBroker{byHand: true, port: -1}, true, 0},
	} {
		got, err := c.flags.clientPort(c.hasFlag)
		if got != c.want || err != nil {
			t.Errorf("by hand %v, port %d: got %d, %v, want %d", c.flags.byHand, c.flags.port, got, err, c.want)
		}
	}
}
