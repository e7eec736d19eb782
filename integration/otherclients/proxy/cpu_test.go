//go:build slow

package proxy_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The plain relays.
const (
	readWrite = "read-write" // with a buffer of 32 KiB
	splice    = "splice"     // io.Copy between TCP connections: on Linux, the data stays in the kernel
)

// beRelay runs a plain TCP relay. Its arguments are its kind and the server's address.
func beRelay(args []string) error {
	fault.ExitWithParent()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Printf("nats://%s\n", l.Addr())
	forward := func(to, from net.Conn) {
		defer to.Close()
		if args[0] == splice {
			_, _ = io.Copy(to, from)
		} else { // the structs hide the methods that would splice
			_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 32<<10))
		}
	}
	for {
		client, err := l.Accept()
		if err != nil {
			return err
		}
		server, err := net.Dial("tcp", args[1])
		if err != nil {
			return err
		}
		// Both end with the connections, or with the process.
		go forward(client, server)
		go forward(server, client)
	}
}

// burstSize messages are published at once. The next burst begins when they have arrived.
const burstSize, burstsPerRound = 10_000, 50

// BenchmarkCPU measures the CPU time that the proxy's process needs for a message of 128 bytes, and that of two plain
// relays. Each iteration runs all three in turn. The results are nanoseconds for a message, and the proxy's ratios to the
// relays. The goal is a ratio of at most 2.
func BenchmarkCPU(b *testing.B) {
	serverURL := cluster.StartSingle(b, cluster.Config{OnLoopback: true, NoLocal: true, Settings: serverSettings}).URL()
	type relay struct {
		name, url string
		pid       int
	}
	s := startSidecar(b, serverURL)
	relays := []relay{{"proxy", s.url, s.PID()}}
	for _, kind := range []string{readWrite, splice} {
		p := start(b, fault.Command{Args: []string{"relay", kind, strings.TrimPrefix(serverURL, "nats://")}})
		relays = append(relays, relay{kind, p.URL(), p.PID()})
	}
	for _, direction := range []string{"publish", "receive"} {
		b.Run(direction, func(b *testing.B) {
			cpu, rounds := make(map[string]time.Duration), 0
			for b.Loop() {
				for i := range relays {
					r := relays[(i+rounds)%len(relays)] // none is always the first
					from, to := r.url, serverURL
					if direction == "receive" {
						from, to = to, from
					}
					cpu[r.name] += measureCPU(b, r.pid, from, to)
				}
				rounds++
			}
			b.ReportMetric(0, "ns/op")
			for name, used := range cpu {
				b.ReportMetric(float64(used)/float64(rounds*burstsPerRound*burstSize), name+"-ns/msg")
				if name != "proxy" {
					b.ReportMetric(float64(cpu["proxy"])/float64(used), "proxy/"+name)
				}
			}
			if cpu["proxy"] > 2*cpu[readWrite] {
				b.Errorf("the proxy needs %v, and a plain relay %v", cpu["proxy"], cpu[readWrite])
			}
		})
	}
}

// measureCPU sends a round of bursts from one URL to another, and returns the CPU time of a process for them.
func measureCPU(b *testing.B, pid int, from, to string) time.Duration {
	publisher, subscriber := connect(b, from), connect(b, to)
	defer publisher.Close()
	defer subscriber.Close()
	count, arrived := 0, make(chan struct{}, 1)
	_, err := subscriber.Subscribe("count", func(*nats.Msg) {
		if count++; count%burstSize == 0 {
			arrived <- struct{}{}
		}
	})
	testenv.Must(b, err)
	testenv.Must(b, subscriber.FlushTimeout(testenv.Patience))
	data := make([]byte, 128)
	send := func(bursts int) time.Duration {
		for range bursts {
			for range burstSize {
				if err := publisher.Publish("count", data); err != nil {
					b.Fatal(err)
				}
			}
			testenv.Await(b, "a burst", arrived)
		}
		used, ok := fault.CPUTime(pid)
		if !ok {
			b.Skip("UNSUPPORTED: the CPU time of another process")
		}
		return used
	}
	before := send(burstsPerRound / 10) // the buffers grow
	return send(burstsPerRound) - before
}
