//go:build slow

package conformance

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// leafVariable has the kind of leaf node that BenchmarkLeafProcess starts, a space, and its nats.conf.
const leafVariable = "VIGIL_TEST_LEAF"

// BenchmarkLeafProcess is the leaf node of BenchmarkLeaf. It prints its address, and runs until its input ends.
func BenchmarkLeafProcess(b *testing.B) {
	kind, text, ok := strings.Cut(os.Getenv(leafVariable), " ")
	if !ok {
		b.Skip("BenchmarkLeaf starts it")
	}
	fmt.Printf("\naddress %s\n", leafKinds[kind](b, text))
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// startLeafProcess starts a leaf node in a process of its own. stop ends it, and returns its CPU time.
func startLeafProcess(b *testing.B, kind, text string) (addr string, stop func() time.Duration) {
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkLeafProcess$", "-test.benchtime=1x")
	cmd.Env = append(os.Environ(), leafVariable+"="+kind+" "+text)
	input, err := cmd.StdinPipe()
	testenv.Must(b, err)
	output, err := cmd.StdoutPipe()
	testenv.Must(b, err)
	testenv.Must(b, cmd.Start())
	for lines, found := bufio.NewScanner(output), false; !found; addr, found = strings.CutPrefix(lines.Text(), "address ") {
		if !lines.Scan() {
			b.Fatal("the leaf node has not started")
		}
	}
	return addr, func() time.Duration {
		testenv.Must(b, input.Close())
		_, _ = io.Copy(io.Discard, output)
		testenv.Must(b, cmd.Wait())
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
}

// BenchmarkLeaf sends messages between a client of a leaf node and a client of its hub. It reports their rate,
// and the CPU time of the leaf node, with that of its start.
func BenchmarkLeaf(b *testing.B) {
	for _, direction := range []string{"to_hub", "from_hub"} {
		for _, size := range []int{16, 128, 1024, 4096} {
			for _, kind := range []string{"vigil", "stock"} {
				b.Run(fmt.Sprintf("%s/size=%d/%s", direction, size, kind), func(b *testing.B) {
					hub := startHub(b, "", "compression: off")
					from, stop := startLeafProcess(b, kind, hub.remote("", ""))
					p, to := newLeafPair(b, from, hub.ClientURL()), hub.Addr().String()
					if direction == "from_hub" {
						from, to = to, from
					}
					messages := sendOverLeaf(b, p, from, to, size)
					b.ReportMetric(float64(messages)/b.Elapsed().Seconds(), "msgs/s")
					b.ReportMetric(float64(stop())/float64(messages), "leaf-cpu-ns/msg")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// sendOverLeaf publishes batches of 256 KiB at one address, and receives them at another. Up to 16 batches are
// in flight. It returns the number of messages.
func sendOverLeaf(b *testing.B, p leafPair, from, to string, size int) (messages int) {
	const inFlight = 16
	dial := func(addr, ops string) net.Conn {
		conn, err := net.Dial("tcp", addr)
		testenv.Must(b, err)
		b.Cleanup(func() { _ = conn.Close() })
		_, err = io.WriteString(conn, "CONNECT {\"verbose\":false}\r\n"+ops+wire.PingLine)
		for in, line := bufio.NewReader(conn), ""; err == nil && line != wire.PongLine; {
			line, err = in.ReadString('\n')
		}
		testenv.Must(b, err)
		return conn
	}
	publisher, subscriber := dial(from, ""), dial(to, "SUB bench.a 1\r\n")
	p.sync()
	message := wire.AppendPub(nil, "bench.a", "", make([]byte, size))
	perBatch := 256 << 10 / len(message)
	batch := []byte(strings.Repeat(string(message), perBatch))

	received := make(chan struct{}, inFlight)
	go func() { // ends when the cleanup closes the subscriber
		defer close(received)
		parser, buf, count := wire.Parser{Side: wire.FromBroker}, make([]byte, 0, 1<<20), 0
		for op := new(wire.Op); ; {
			n, err := subscriber.Read(buf[len(buf):cap(buf)])
			rest := buf[:len(buf)+n]
			for err == nil && n > 0 {
				n, err = parser.Next(rest, op)
				if rest = rest[n:]; n > 0 && op.Kind == wire.Ping {
					_, err = io.WriteString(subscriber, wire.PongLine)
				} else if n > 0 && op.Kind == wire.Msg {
					if count++; count%perBatch == 0 {
						received <- struct{}{}
					}
				}
			}
			if buf = append(buf[:0], rest...); err != nil {
				return
			}
		}
	}()
	pending := 0
	await := func(limit int) {
		for ; pending > limit; pending-- {
			if _, ok := <-received; !ok {
				b.Fatal("the subscriber has lost its connection")
			}
		}
	}
	b.ResetTimer()
	for ; messages < b.N; messages += perBatch {
		await(inFlight - 1)
		_, err := publisher.Write(batch)
		testenv.Must(b, err)
		pending++
	}
	await(0)
	b.StopTimer()
	return messages
}
