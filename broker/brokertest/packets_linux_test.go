package brokertest_test

import (
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testkit/faultproxy"
)

// unacknowledged returns how many segments the client's kernel has sent without an acknowledgement.
func unacknowledged(t *testing.T, c *rawClient) (n uint32) {
	t.Helper()
	raw, err := c.Conn.Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	err = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			t.Error(err)
			return
		}
		n = info.Unacked
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// A crashed host acknowledges nothing, and does not answer dials.
func TestCrashWithDroppedPackets(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	testenv.NeedPrivilege(t, faultproxy.CheckDropPackets())
	b := brokertest.Start(t, brokertest.Config{DropPackets: true})
	c := join(t, b, "a")
	b.Crash(t)
	c.say("PING\r\n")
	c.wantSilence()
	if n := unacknowledged(t, c); n == 0 {
		t.Error("data to a crashed host was acknowledged")
	}
	if conn, err := net.DialTimeout("tcp", address(b), moment); !os.IsTimeout(err) {
		if err == nil {
			conn.Close()
		}
		t.Errorf("dial: %v, want no answer", err)
	}
	// A dial that began during the crash succeeds when the host is back.
	dialled := make(chan net.Conn, 1)
	go func() {
		conn, _ := net.DialTimeout("tcp", address(b), testTimeout)
		dialled <- conn
	}()
	c.wantSilence()
	b.Restart(t)
	c.wantReset()
	conn := <-dialled
	if conn == nil {
		t.Fatal("the pending dial failed")
	}
	wrapRaw(t, conn).handshake("b")
}

func TestBlackHoleWithDroppedPackets(t *testing.T) {
	t.Parallel()
	testenv.NeedPrivilege(t, faultproxy.CheckDropPackets())
	b := brokertest.Start(t, brokertest.Config{DropPackets: true})
	c := join(t, b, "a")
	b.Client("a").BlackHole(t, brokertest.ToBroker)
	c.say("PING\r\n")
	c.wantSilence()
	if n := unacknowledged(t, c); n == 0 {
		t.Error("data into a black hole was acknowledged")
	}
	join(t, b, "other") // is not affected
	b.Client("a").Heal(t)
	start := time.Now()
	c.want("PONG\r\n") // TCP has retransmitted the PING
	t.Log("arrived after", time.Since(start))
}
