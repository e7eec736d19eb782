package broker

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// While the broker delivers one message to thousands of subscribers, another client's
// PING is answered before half of that is done.
func TestBystanderOfAFanOut(t *testing.T) {
	testenv.NeedLong(t)
	if testenv.Race {
		t.Skip("only without the race detector: it compares times")
	}
	if runtime.GOMAXPROCS(0) < 2 {
		t.Skip("there is one processor, which passes the message on")
	}
	const subscribers, tries = 4000, 3
	testenv.NeedDescriptors(t, 2*subscribers)
	b := startTest(t, Config{})
	for range subscribers {
		conn := rawConn(t, b)
		if _, err := io.WriteString(conn, "SUB f 1\r\n"); err != nil {
			t.Fatal(err)
		}
	}
	pub, bystander := rawConn(t, b), rawConn(t, b)
	testenv.Eventually(t, "all subscriptions", func() bool {
		return countSubs(b) == subscribers
	})
	var pinged, published float64
	for range tries { // the machine may be busy at times
		pinged, published = fanOutBeside(t, b, pub, bystander)
		t.Logf("medians: the bystander's PING %.2f ms, the publish %.2f ms", pinged*1e3, published*1e3)
		if pinged < published/2 {
			return
		}
	}
	t.Errorf("a bystander's PING takes %.2f ms while a publish takes %.2f ms, want less than half", pinged*1e3, published*1e3)
}

// fanOutBeside sends a PING from the bystander while a message is delivered to its
// subscribers. It returns the median times for the PONG and for the delivery, in seconds.
func fanOutBeside(t *testing.T, b *Broker, pub, bystander net.Conn) (pinged, published float64) {
	const rounds = 25
	c := b.clientOf(pub)
	var pings, publishes []float64
	for range rounds {
		before := c.Traffic().InMsgs
		begun := time.Now()
		if _, err := io.WriteString(pub, "PUB f 2\r\nhi\r\n"); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "the message is being passed on", func() bool { return c.Traffic().InMsgs > before })
		asked := time.Now()
		rawFlush(t, bystander, "")
		pings = append(pings, time.Since(asked).Seconds())
		rawFlush(t, pub, "")
		publishes = append(publishes, time.Since(begun).Seconds())
	}
	slices.Sort(pings)
	slices.Sort(publishes)
	return pings[(len(pings)-1)/2], publishes[(len(publishes)-1)/2]
}

// The subscribers begin to read only after the last message. So their sockets fill up in the middle of a batch, and
// still refer to files that the broker has closed. One subscriber leaves without reading.
func TestLargeFanOutToLateReaders(t *testing.T) {
	testenv.NeedAll(t)
	t.Run("plain", func(t *testing.T) {
		b := startTest(t, Config{})
		fanOutToLateReaders(t, func() net.Conn { return rawConn(t, b) })
	})
	t.Run("TLS", func(t *testing.T) {
		ca := pki.New(t)
		b := startTest(t, Config{TLS: &TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: true}})
		fanOutToLateReaders(t, func() net.Conn {
			conn := dialTLS(t, b, ca.Client())
			rawFlush(t, conn, quietConnect)
			return conn
		})
	})
}

func fanOutToLateReaders(t *testing.T, connect func() net.Conn) {
	subscribers := make([]net.Conn, 10) // enough to share a file
	for i := range subscribers {
		subscribers[i] = connect()
		rawFlush(t, subscribers[i], "SUB f 1\r\n")
	}
	pub := connect()
	var want bytes.Buffer
	for half := range 2 {
		var input strings.Builder
		for i := range 500 {
			tail := fmt.Sprintf("1000\r\n%s\r\n", strings.Repeat(fmt.Sprintf("%d.%07d ", half, i), 100))
			input.WriteString("PUB f " + tail)
			want.WriteString("MSG f 1 " + tail)
		}
		rawFlush(t, pub, input.String())
		_ = subscribers[0].Close()
	}
	for i, conn := range subscribers[1:] {
		_ = conn.SetReadDeadline(time.Now().Add(testPatience))
		got, err := readWithoutPings(conn, want.Len())
		if err != nil || !bytes.Equal(got, want.Bytes()) {
			t.Errorf("subscriber %d has not received the published bytes (error %v)", i, err)
		}
	}
	testenv.Eventually(t, "all files in memory are closed", func() bool { return fanOutFiles() == 0 })
}

// readWithoutPings reads size bytes of messages that have two lines each. In a slow run, the broker's first PING comes
// between two of them.
func readWithoutPings(conn io.Reader, size int) (got []byte, err error) {
	r := bufio.NewReader(conn)
	for lines := 0; len(got) < size; {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return got, err
		}
		if isPing := lines%2 == 0 && string(line) == "PING\r\n"; !isPing {
			got = append(got, line...)
			lines++
		}
	}
	return got, nil
}

// fanOutFiles returns the number of open files with shared output.
func fanOutFiles() (n int) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.Contains(target, "vigil-fan-out") {
			n++
		}
	}
	return n
}
