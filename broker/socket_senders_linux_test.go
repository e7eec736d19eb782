package broker

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// dialMany returns n clients that have sent input, and have got their PONG. secure may be nil.
func dialMany(t *testing.T, l net.Listener, secure *tls.Config, n int, input string) (conns []net.Conn) {
	for range n {
		conn := dialOn(t, l, "")
		if secure != nil {
			testenv.Must(t, readUntil(conn, "\r\n")) // INFO
			conn = tls.Client(conn, secure)
		}
		rawFlush(t, conn, quietConnect+input)
		conns = append(conns, conn)
	}
	return conns
}

// segmentsIn returns the number of segments with data that conn has received. On loopback, a small write is one segment.
func segmentsIn(t *testing.T, conn net.Conn) int {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	testenv.Must(t, err)
	var info *unix.TCPInfo
	testenv.Must(t, raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }))
	if err != nil || info.Data_segs_in == 0 {
		t.Skip("SKIP: this kernel does not count the segments of a connection")
	}
	return int(info.Data_segs_in)
}

func TestBusyBrokerJoinsTheOutputOfPublishers(t *testing.T) {
	const senders = 50
	l := listenOn(t, "tcp")
	b := startOneWorker(t, l)
	subscribers, publishers := dialMany(t, l, nil, 5, "SUB room 1\r\n"), dialMany(t, l, nil, senders, "")
	var before []int
	for _, conn := range subscribers {
		before = append(before, segmentsIn(t, conn))
	}
	b.withWorkerBusy(t, func() {
		for i, conn := range publishers {
			testenv.MustGet[int](t)(fmt.Fprintf(conn, "PUB room 4\r\n%2d 0\r\n", i))
		}
	})
	for i, conn := range subscribers {
		r := burstReader{in: bufio.NewReader(conn), due: senders, next: make([]int, senders)}
		testenv.Must(t, r.catchUp())
		if writes := segmentsIn(t, conn) - before[i]; writes > senders/5 {
			t.Errorf("%d writes for the messages of %d publishers", writes, senders)
		}
	}
}

// Bursts end suddenly, and no client sends anything after one. So output that waited for further traffic would not arrive.
// But the broker sends each client one PING, after 2 s, which would free that output. The slow run waits for it first.
func TestBurstsArriveWithoutFurtherTraffic(t *testing.T) {
	authority := pki.New(t)
	for seed := range uint64(testenv.Pick(8, 24, 400)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			var brokerTLS *TLS
			var clientTLS *tls.Config
			if seed%2 == 1 {
				brokerTLS = &TLS{Config: authority.Server("localhost"), Timeout: testPatience, AllowPlain: true}
				clientTLS = &tls.Config{RootCAs: authority.Pool(), ServerName: "localhost"}
			}
			l, rng := listenOn(t, "tcp"), rand.New(rand.NewPCG(seed, 0))
			whileBusy := func(f func()) { f() }
			if seed%4 < 2 {
				b := startOneWorkerWith(t, l, brokerTLS)
				whileBusy = func(f func()) { b.withWorkerBusy(t, f) }
			} else {
				startTest(t, Config{Listener: l, TLS: brokerTLS})
			}
			publishers := dialMany(t, l, clientTLS, 2+rng.IntN(24), "")
			var readers []*burstReader
			subscribers := dialMany(t, l, clientTLS, 1+rng.IntN(6), "SUB room 1\r\n")
			for _, conn := range subscribers {
				readers = append(readers, &burstReader{in: bufio.NewReader(conn), next: make([]int, len(publishers))})
			}
			sizes, bursts := []int{0, 0, 0, 100, 1000, 9000}, 10
			if seed%8 < 4 {
				sizes = []int{0} // a large message would take waiting output with it
			}
			if testenv.All() && seed < 4 {
				for _, conn := range subscribers {
					testenv.Must(t, readUntil(conn, "PING\r\n"))
				}
				bursts = 300
			}
			sent := make([]int, len(publishers))
			for range bursts {
				whileBusy(func() { sendBurst(t, rng, sizes, publishers, sent, readers) })
				readBurst(t, rng, readers)
			}
			for _, r := range readers {
				testenv.Must(t, r.catchUp())
			}
		})
	}
}

// sendBurst sends single messages from random publishers. sent counts those of each. The kernel's buffers hold a whole burst.
func sendBurst(t *testing.T, rng *rand.Rand, sizes []int, publishers []net.Conn, sent []int, readers []*burstReader) {
	for range 1 + rng.IntN(2*len(publishers)) {
		i := rng.IntN(len(publishers))
		size := sizes[rng.IntN(len(sizes))]
		payload := fmt.Sprint(i, " ", sent[i], " ", strings.Repeat("x", size))
		testenv.MustGet[int](t)(fmt.Fprintf(publishers[i], "PUB room %d\r\n%s\r\n", len(payload), payload))
		sent[i]++
		for _, r := range readers {
			r.due++
		}
	}
}

// readBurst waits until the subscribers have all messages. Some but the first pause instead, and catch up after a later burst.
func readBurst(t *testing.T, rng *rand.Rand, readers []*burstReader) {
	var reading sync.WaitGroup
	for i, r := range readers {
		if i == 0 || rng.IntN(3) > 0 {
			reading.Go(func() {
				if err := r.catchUp(); err != nil {
					t.Error(err)
				}
			})
		}
	}
	reading.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// burstReader is a subscriber that checks the order of each publisher.
type burstReader struct {
	in   *bufio.Reader
	due  int
	next []int // by publisher
}

func (r *burstReader) catchUp() error {
	for r.due > 0 {
		line, err := r.in.ReadString('\n')
		if err != nil {
			return fmt.Errorf("%d messages are missing: %w", r.due, err)
		}
		if strings.HasPrefix(line, "MSG ") || strings.HasPrefix(line, "INFO ") || line == "PING\r\n" {
			continue
		}
		var publisher, n int
		if _, err := fmt.Sscan(line, &publisher, &n); err != nil || n != r.next[publisher] {
			return fmt.Errorf("a message is lost or out of order: %.40q", line)
		}
		r.next[publisher]++
		r.due--
	}
	return nil
}
