//go:build slow

package docs

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// The README's test fails each kind of broken program, and names the step and its limit.
func TestREADMEFailsBrokenPrograms(t *testing.T) {
	t.Parallel()
	shown := blockWith(t, "README.md", ".Crash(")
	if !strings.Contains(unindented(readFile(t, "docs/readme_test.go")), "<-chan string) {"+unindented(shown)+"}\n") {
		t.Fatal("the README does not show the whole body of crashTestOfTheREADME")
	}
	var tests sync.WaitGroup // the tests only wait, so -parallel must not limit them
	for _, c := range []struct {
		name    string
		program brokenProgram
		want    string
	}{
		{"does not detect", brokenProgram{pingInterval: nats.DefaultPingInterval, reconnects: true}, "waited 20s for 1 client to notice"},
		{"does not reconnect", brokenProgram{pingInterval: time.Second}, "waited 20s for 1 client to be back"},
		{"does not receive", brokenProgram{pingInterval: time.Second, reconnects: true, stopsHandling: true}, "receives nothing"},
	} {
		tests.Go(func() {
			test := &failingTest{TB: t}
			defer func() {
				if !strings.Contains(test.failure, c.want) {
					t.Errorf("a program that %s: the failure is %q, want %q", c.name, test.failure, c.want)
				}
			}()
			crashTestOfTheREADME(test, c.program.subscribe)
		})
	}
	tests.Wait()
}

// brokenProgram is a subscriber with nats.go.
type brokenProgram struct {
	pingInterval  time.Duration
	reconnects    bool
	stopsHandling bool // after a reconnect, although it is still subscribed
}

func (p brokenProgram) subscribe(t testing.TB, url string) <-chan string {
	options := nats.GetDefaultOptions()
	options.Url = url
	options.Timeout = testenv.Patience
	options.PingInterval = p.pingInterval
	options.MaxPingsOut = 4 // fewer would end connections on a busy machine
	options.AllowReconnect = p.reconnects
	nc, err := options.Connect()
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	orders := make(chan string, 1)
	_, err = nc.Subscribe("orders.>", func(m *nats.Msg) {
		if p.stopsHandling && nc.Stats().Reconnects > 0 {
			return
		}
		orders <- string(m.Data)
	})
	testenv.Must(t, err)
	return orders
}

// failingTest records a fatal failure and ends its goroutine, but does not fail the real test.
type failingTest struct {
	testing.TB
	failure string
}

func (f *failingTest) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

func (f *failingTest) Fatal(args ...any) {
	f.failure = fmt.Sprint(args...)
	runtime.Goexit()
}
