//go:build slow

// Package randomcalls calls the API of subscriber and publisher at random: from many goroutines, handlers, loops, OnEvent
// and the Logger, while the server fails and returns. Run it with the race detector. It looks for calls that hang,
// subscriptions that stay silent, changed or reordered messages, messages of StoreAsync that vanish or are stored twice,
// and goroutines that outlive Close.
//
// A seed fixes the settings and each goroutine's choices, but not the scheduling.
package randomcalls

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 3, "the number of seeds")
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

func TestRandomCalls(t *testing.T) {
	for i := range *seeds {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			servers := startServers(t, seed)
			p := startProgram(t, seed, servers)
			r := rand.New(rand.NewPCG(seed, 0))
			for range 3 {
				applyFault(t, r, servers)
			}
			p.checkDelivery()
			p.mayClose.Store(true)
			applyFault(t, r, servers)
			p.close()
			p.checkStores()
			t.Logf("%d calls, %d messages", p.calls.Load(), p.messages.Load())
		})
	}
}

// startServers starts one server with streams, or a cluster without.
func startServers(t *testing.T, seed uint64) []*brokertest.Broker {
	switch seed % 3 {
	case 0:
		return natstest.StartCluster(t, 2)
	case 1:
		return []*brokertest.Broker{natstest.Start(t, natstest.Config{JetStream: true})}
	}
	return []*brokertest.Broker{brokertest.Start(t, brokertest.Config{JetStream: true})}
}

// sleepUpTo sleeps in real time, for the length of a fault or the pace of the load.
func sleepUpTo(r *rand.Rand, limit time.Duration) { time.Sleep(time.Duration(r.Int64N(int64(limit)))) }

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func applyFault(t *testing.T, r *rand.Rand, servers []*brokertest.Broker) {
	const longest = 2 * detectionTime
	sleepUpTo(r, 2*longest)
	switch b := oneOf(r, servers...); oneOf(r, "crash", "crash", "kill", "freeze", "reset") {
	case "crash":
		b.Crash(t)
		sleepUpTo(r, longest)
		b.Restart(t)
	case "kill":
		b.Kill(t)
		sleepUpTo(r, longest)
		b.Restart(t)
	case "freeze":
		b.Freeze(t)
		sleepUpTo(r, longest)
		b.Thaw(t)
	case "reset":
		b.Reset(t)
	}
}
