//go:build slow

package brokertest_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/publisher"
)

var silentFaults = map[string]func(*brokertest.Broker, testing.TB){
	"crash":  (*brokertest.Broker).Crash,
	"freeze": (*brokertest.Broker).Freeze,
}

func TestCleanupEndsThePublishersClose(t *testing.T) {
	for name, fault := range silentFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, closed := time.Now(), make(chan error, 1)
				t.Cleanup(func() { // runs after the broker's clean-up
					err := <-closed
					if took := time.Since(began); err == nil || took > 15*time.Second {
						t.Errorf("Close has returned %v after %v", err, took)
					}
				})
				b := brokertest.Start(t)
				pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial, OnEvent: func(publisher.Event) {}})
				if err != nil {
					close(closed)
					t.Fatal(err)
				}
				fault(b, t)
				err = pub.Publish(t.Context(), "orders", make([]byte, 100_000))
				go func() { closed <- pub.Close() }()
				time.Sleep(10 * time.Second)
				if err != nil || len(closed) > 0 {
					t.Errorf("Close does not wait; Publish has returned %v", err)
				}
			})
		})
	}
}

func TestCleanupEndsTheGuardsClose(t *testing.T) {
	t.Parallel()
	for name, fault := range silentFaults {
		var closing sync.WaitGroup
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t)
			nc, err := nats.Connect(b.URL(), nats.Timeout(testTimeout), nats.FlusherTimeout(time.Hour), guard.Option(guard.Config{}))
			testenv.Must(t, err)
			fault(b, t)
			defer closing.Go(nc.Close)
			for range 60 {
				testenv.Must(t, nc.Publish("orders", make([]byte, 100_000)))
			}
		})
		closed := make(chan struct{})
		go func() {
			closing.Wait()
			close(closed)
		}()
		testenv.Await(t, "the end of Close", closed)
	}
}

// The trial fails while the broker is frozen. A client with a batch would wait a minute for that broker.
func TestSuiteStopsTheBrokerFirstAfterAFailure(t *testing.T) {
	if os.Getenv(suiteEnv) != "" {
		var b *brokertest.Broker
		brokertest.Suite(t, brokertest.Client{
			Notice: time.Millisecond,
			Broker: func(t testing.TB) *brokertest.Broker {
				b = brokertest.Start(t)
				return b
			},
			Start: func(t testing.TB, url, subject string, got func([]byte)) func() {
				stop := natsClient(nats.Timeout(testTimeout))(t, url, subject, got)
				return func() {
					fmt.Println("the broker is stopped:", b.Backend() == nil)
					stop()
				}
			},
		})
		return
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$/faults/^freeze$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), suiteEnv+"=1")
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "the broker is stopped: true") {
		t.Errorf("got the error %v, and the output:\n%s", err, out)
	}
}
