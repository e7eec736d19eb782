//go:build slow

package fault

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// datagramPort is the port of the tests' UDP sockets.
const datagramPort = 7000

// endpoint is a UDP socket on a host. Its buffer has room for about 500 small datagrams.
type endpoint struct {
	*net.UDPConn
	addr netip.AddrPort // its address, as other hosts see it
}

// endpoints opens a socket on the clients' host and one on h.
func endpoints(t *testing.T, h *Host) (here, there endpoint) {
	t.Helper()
	return listenDatagrams(t, nil, hostAddr(1)), listenDatagrams(t, h, h.Addr())
}

// listenDatagrams opens a UDP socket on h, or on the clients' host if h is nil.
func listenDatagrams(t *testing.T, h *Host, addr netip.Addr) endpoint {
	t.Helper()
	listen := func() (conn *net.UDPConn, err error) {
		return net.ListenUDP("udp4", &net.UDPAddr{Port: datagramPort})
	}
	conn, err := listenAt(h, listen)
	do(t, err)
	t.Cleanup(func() { conn.Close() })
	do(t, conn.SetReadBuffer(212992)) // the default limit for unprivileged users
	return endpoint{conn, netip.AddrPortFrom(addr, datagramPort)}
}

// listenAt runs listen in the namespace of h, or in that of the clients' host if h is nil.
func listenAt[C any](h *Host, listen func() (C, error)) (conn C, err error) {
	if h == nil {
		return listen()
	}
	err = inNamespace(h.ns, func() (err error) {
		conn, err = listen()
		return err
	})
	return conn, err
}

// stamp is the payload of the tests' datagrams: a number and the time of sending.
type stamp struct {
	number uint64
	sent   time.Time
	took   time.Duration // set by the receiver
}

// send sends n datagrams of size bytes. size is at least 16.
func (e endpoint) send(t *testing.T, to endpoint, n, size int) {
	t.Helper()
	for i := range n {
		b := make([]byte, size)
		binary.BigEndian.PutUint64(b, uint64(i))
		binary.BigEndian.PutUint64(b[8:], uint64(time.Since(origin)))
		if _, err := e.WriteToUDPAddrPort(b, to.addr); err != nil {
			t.Fatal(err)
		}
	}
}

// The times in stamps are durations since origin.
var origin = time.Now()

// flow sends n datagrams of size bytes and returns how many arrive.
func (e endpoint) flow(t *testing.T, to endpoint, n, size int) (arrived int) {
	t.Helper()
	const batch = 200 // fits into the buffer
	for left := n; left > 0; left -= batch {
		e.send(t, to, min(left, batch), size)
		arrived += len(to.receiveFor(t, n, time.Millisecond))
	}
	return arrived + len(to.receive(t, n-arrived))
}

// receive reads datagrams until it has n, or none arrives for the duration silence.
func (e endpoint) receive(t *testing.T, n int) (got []stamp) {
	t.Helper()
	return e.receiveFor(t, n, silence)
}

// receiveFor reads datagrams until it has n, or none arrives for wait. If this process did not run
// for that long, it also reads the datagrams that arrived in the meantime.
func (e endpoint) receiveFor(t *testing.T, n int, wait time.Duration) (got []stamp) {
	t.Helper()
	b := make([]byte, 2048)
	for len(got) < n {
		e.SetReadDeadline(time.Now().Add(wait))
		_, err := e.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if e.empty(t) {
				return got
			}
			continue
		}
		do(t, err)
		s := stamp{number: binary.BigEndian.Uint64(b), sent: origin.Add(time.Duration(binary.BigEndian.Uint64(b[8:])))}
		s.took = time.Since(s.sent)
		got = append(got, s)
	}
	return got
}

// empty reports whether no datagram is waiting.
func (e endpoint) empty(t *testing.T) bool {
	t.Helper()
	raw, err := e.SyscallConn()
	do(t, err)
	var next int // size of the next datagram
	do(t, raw.Control(func(fd uintptr) { next, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ) }))
	do(t, err)
	return next == 0
}

func TestLossIsTheShareAskedFor(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	const n = 10000
	h := newHost(t, needSwitch(t), 2)
	here, there := endpoints(t, h)
	for _, share := range []float64{0.01, 0.05, 0.1, 0.2, 0.3, 1} {
		for _, dir := range []Direction{ToHost, FromHost} {
			lossy, good := [2]endpoint{here, there}, [2]endpoint{there, here}
			if dir == FromHost {
				lossy, good = good, lossy
			}
			do(t, h.Impair(dir, Impairment{Loss: share}))
			before, err := h.Dropped()
			do(t, err)
			got := lossy[0].flow(t, lossy[1], n, 16)
			after, err := h.Dropped()
			do(t, err)
			if int(after-before)+got != n {
				t.Errorf("%v %v: %d sent, %d arrived, %d counted as lost", share, dir, n, got, after-before)
			}
			// Six standard deviations: fails once in 500 million runs by chance.
			if lost, sigma := n-got, math.Sqrt(n*share*(1-share)); math.Abs(float64(lost)-n*share) > 6*sigma {
				t.Errorf("%v %v: %d of %d lost", share, dir, lost, n)
			} else {
				t.Logf("%v %v: %d of %d lost", share, dir, lost, n)
			}
			if share == 1 {
				if got := good[0].flow(t, good[1], n, 16); got != n {
					t.Errorf("%v %v: %d of %d arrived in the good direction", share, dir, got, n)
				}
			}
			do(t, h.Impair(dir, Impairment{}))
		}
	}
	if got := here.flow(t, there, n, 16); got != n {
		t.Errorf("%d of %d arrived on the repaired link", got, n)
	}
	if lossRules, err := h.cable.sw.filter.count("p2-"); lossRules != 0 || err != nil {
		t.Errorf("rules remain that counted %d, %v", lossRules, err)
	}
}

// Packets longer than the MTU are dropped, only in the selected direction. All others pass.
func TestLongFramesVanish(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	const headers = 20 + 8 // of IP and UDP
	h := newHost(t, needSwitch(t), 2)
	here, there := endpoints(t, h)
	for _, mtu := range []int{minMTU, 576, 1400} {
		for _, dir := range []Direction{ToHost, FromHost} {
			narrow, wide := [2]endpoint{here, there}, [2]endpoint{there, here}
			if dir == FromHost {
				narrow, wide = wide, narrow
			}
			do(t, h.Impair(dir, Impairment{MTU: mtu}))
			before, err := h.Dropped()
			do(t, err)
			if got := narrow[0].flow(t, narrow[1], 10, mtu-headers); got != 10 {
				t.Errorf("%d %v: %d of 10 packets of MTU size arrived", mtu, dir, got)
			}
			if got := narrow[0].flow(t, narrow[1], 10, mtu-headers+1); got != 0 {
				t.Errorf("%d %v: %d of 10 packets that are one byte too long arrived", mtu, dir, got)
			}
			if got := wide[0].flow(t, wide[1], 10, mtu-headers+1); got != 10 {
				t.Errorf("%d %v: %d of 10 arrived in the other direction", mtu, dir, got)
			}
			if after, err := h.Dropped(); after-before != 10 || err != nil {
				t.Errorf("%d %v: %d dropped, %v", mtu, dir, after-before, err)
			}
			do(t, h.Impair(dir, Impairment{}))
		}
	}
}

// On a link with loss or delay the kernel sends single frames. On others it sends up to 64 KiB at a
// time.
func TestLossIsOfSingleFrames(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	const (
		size   = 4 << 20
		single = size / 1460
	)
	h := newHost(t, needSwitch(t), 2)
	for _, dir := range []Direction{ToHost, FromHost} {
		for _, im := range []Impairment{{}, {Loss: 1e-12}, {Loss: 1e-12, Delay: 1}, {Delay: 1}, {}} {
			do(t, h.Impair(dir, im))
			before, _, err := h.Traffic()
			do(t, err)
			took := transfer(t, h, dir, size)
			after, _, err := h.Traffic()
			do(t, err)
			frames := after - before
			t.Logf("%v, %+v: 4 MiB in %d frames, %.0f Mbit/s", dir, im, frames, 8*size/took.Seconds()/1e6)
			if impaired := im != (Impairment{}); impaired != (frames >= single) {
				t.Errorf("%v, %+v: 4 MiB passed in %d frames; as single frames there are %d", dir, im, frames, single)
			}
		}
	}
}

func TestRateIsWhatABulkTransferGets(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	const (
		rate = 8e6
		size = 1 << 20
	)
	s := needSwitch(t)
	h := newHost(t, s, 2)
	for _, dir := range []Direction{ToHost, FromHost} {
		t.Run(dir.String(), func(t *testing.T) {
			do(t, h.Impair(dir, Impairment{Rate: rate}))
			got := fastestRate(t, h, dir, size, 0.6*rate)
			t.Logf("%.2f Mbit/s of payload on a link of %.0f Mbit/s", got/1e6, rate/1e6)
			if got > rate || got < 0.6*rate {
				t.Errorf("%.0f bit/s limit, but %.0f bit/s measured", rate, got)
			}
			do(t, h.Impair(dir, Impairment{}))
			if got := fastestRate(t, h, dir, size, 2*rate); got < 2*rate {
				t.Errorf("only %.0f bit/s without a limit", got)
			}
		})
	}
}

// fastestRate returns the highest rate of up to 10 transfers, in bit/s. It stops at a rate of at least enough. No
// transfer is faster than the link, so the fastest one is the best measurement.
func fastestRate(t *testing.T, h *Host, dir Direction, size int, enough float64) (rate float64) {
	t.Helper()
	for k := 0; k < 10 && rate < enough; k++ {
		rate = max(rate, 8*float64(size)/transfer(t, h, dir, size).Seconds())
	}
	return rate
}

// transfer sends size bytes in one direction through a new connection. It returns the time from the
// first sent byte to the last received one. A busy machine can only make it longer.
func transfer(t *testing.T, h *Host, dir Direction, size int) time.Duration {
	t.Helper()
	ln, err := listenAt(h, func() (net.Listener, error) { return net.Listen("tcp4", ":0") })
	do(t, err)
	defer ln.Close()
	port := uint16(ln.Addr().(*net.TCPAddr).Port)
	near := dial(t, netip.AddrPortFrom(h.Addr(), port).String())
	far, err := ln.Accept()
	do(t, err)
	defer far.Close()
	from, to := net.Conn(near), far
	if dir == FromHost {
		from, to = far, near
	}
	sent, first := make(chan error, 1), time.Now()
	go func() {
		_, err := from.Write(make([]byte, size))
		sent <- err
	}()
	to.SetReadDeadline(time.Now().Add(bound))
	_, err = io.CopyN(io.Discard, to, int64(size))
	took := time.Since(first)
	do(t, errors.Join(err, <-sent))
	return took
}

// Frames that do not fit into the queue are dropped.
func TestQueueIsBounded(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	const (
		n     = 200
		size  = 1000 - 42 // 1000 bytes with headers
		queue = 20000
		rate  = 1e6
	)
	h := newHost(t, needSwitch(t), 2)
	here, there := endpoints(t, h)
	do(t, h.Impair(ToHost, Impairment{Rate: rate, Queue: queue}))
	begin := time.Now()
	here.send(t, there, n, size)
	left := int(time.Since(begin).Seconds() * rate / 8 / 1000)
	got := there.receive(t, n)
	// Two large frames of the burst arrive, the frames in the queue, and those that left it while
	// others were sent.
	if len(got) < queue/1000 || len(got) > 2*queue/1000+left {
		t.Errorf("%d of %d datagrams arrived, want about %d, and %d that left the queue in the meantime", len(got), n, queue/1000, left)
	}
	// Use the longest time, not that of the last datagram: the queue may have been empty when that
	// one was sent.
	var longest time.Duration
	for _, s := range got {
		longest = max(longest, s.took)
	}
	if longest < 100*time.Millisecond {
		t.Errorf("the longest took %v: none waited for 20 others on a link of 1 Mbit/s", longest)
	}
	t.Logf("%d of %d datagrams arrived, within %v", len(got), n, longest)
}

func TestDelayIsWhatARoundTripTakes(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	here, there := endpoints(t, h)
	roundTrip := func(rounds int) (least, median time.Duration) {
		took := make([]time.Duration, rounds)
		for i := range took {
			start := time.Now()
			here.send(t, there, 1, 16)
			there.receiveFor(t, 1, bound)
			there.send(t, here, 1, 16)
			if len(here.receiveFor(t, 1, bound)) != 1 {
				t.Fatal("a datagram was lost")
			}
			took[i] = time.Since(start)
		}
		slices.Sort(took)
		return took[0], took[rounds/2]
	}
	_, perfect := roundTrip(100)
	for _, c := range []struct{ to, from time.Duration }{
		{1, 1}, // almost no delay: only the overhead of the relay
		{20 * time.Millisecond, 0},
		{0, 20 * time.Millisecond},
		{20 * time.Millisecond, 40 * time.Millisecond},
	} {
		do(t, h.Impair(ToHost, Impairment{Delay: c.to}))
		do(t, h.Impair(FromHost, Impairment{Delay: c.from}))
		least, median := roundTrip(20)
		t.Logf("delays %v and %v: round trip %v at least, median %v; %v on a perfect link", c.to, c.from, least, median, perfect)
		if least < c.to+c.from {
			t.Errorf("delays %v and %v: round trip %v at least, median %v", c.to, c.from, least, median)
		}
	}
	do(t, h.Impair(Both, Impairment{}))
	expectPlainPort(t, h)
	roundTrip(1) // the repaired link works
}

// expectPlainPort checks that a host's link is directly connected to the bridge again, without a
// relay and without a rate limit.
func expectPlainPort(t *testing.T, h *Host) {
	t.Helper()
	do(t, withNetlink(h.sw.ns, func(nl *netlink.Handle) error {
		bridge, err := nl.LinkByName(bridgeName)
		do(t, err)
		port, err := nl.LinkByName(hostPort(h.number))
		do(t, err)
		if port.Attrs().MasterIndex != bridge.Attrs().Index {
			t.Error("the host's link is not a port of the bridge")
		}
		for _, name := range []string{nearPort(h.number), farPort(h.number)} {
			if _, err := nl.LinkByName(name); err == nil {
				t.Errorf("link %s still exists", name)
			}
		}
		queues, err := nl.QdiscList(port)
		for _, q := range queues {
			if q.Type() == "tbf" {
				t.Error("the rate limit still exists")
			}
		}
		return err
	}))
}

func TestJitterSpreadsAndKeepsTheOrder(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	const (
		n      = 400
		delay  = 40 * time.Millisecond
		jitter = 30 * time.Millisecond
	)
	h := newHost(t, needSwitch(t), 2)
	here, there := endpoints(t, h)
	for _, reorder := range []bool{false, true} {
		do(t, h.Impair(ToHost, Impairment{Delay: delay, Jitter: jitter, Reorder: reorder}))
		here.send(t, there, n, 16)
		got := there.receiveFor(t, n, bound)
		if len(got) != n {
			t.Fatalf("%d of %d arrived", len(got), n)
		}
		least, most, overtaken := got[0].took, got[0].took, 0
		for i, s := range got[1:] {
			least, most = min(least, s.took), max(most, s.took)
			if s.number < got[i].number {
				overtaken++
			}
		}
		t.Logf("reorder %v: %v to %v, %d overtaken", reorder, least, most, overtaken)
		if least < delay-jitter {
			t.Errorf("reorder %v: a datagram took %v", reorder, least)
		}
		if reorder != (overtaken > 0) {
			t.Errorf("reorder %v: %d overtaken", reorder, overtaken)
		}
		// A pause of the machine lengthens the short delays, so only the longest shows the jitter. TestLineJitter checks the range.
		if most < delay+jitter/2 {
			t.Errorf("reorder %v: the longest delay is %v", reorder, most)
		}
	}
}

// The relay forwards data unchanged. A connection survives the beginning and the end of delays,
// cuts, and all impairments together.
func TestConnectionLivesThroughImpairments(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	_, addr := startOn(t, h)
	conn := dial(t, addr)
	expectEcho(t, conn, "before")
	all := Impairment{Loss: 0.05, Rate: 20e6, Delay: 5 * time.Millisecond, Jitter: 2 * time.Millisecond}
	for _, im := range []Impairment{{Delay: 10 * time.Millisecond}, all, {Loss: 0.1}, {}, all} {
		do(t, h.Impair(Both, im))
		expectEcho(t, conn, "impaired")
		pattern := make([]byte, 100_000)
		for i := range pattern {
			pattern[i] = byte(i * i >> 5)
		}
		expectEcho(t, conn, string(pattern))
		do(t, h.Drop(Both))
		_, err := io.WriteString(conn, "cut")
		do(t, err)
		expectSilence(t, conn)
		do(t, h.Heal())
		expectBytes(t, conn, "cut")
	}
	// Impairments belong to the link, so they also apply to the rebooted host.
	do(t, h.Impair(Both, Impairment{Delay: 20 * time.Millisecond, Rate: 20e6}))
	do(t, h.Reboot())
	if err := expectEndAfter(t, conn, "old"); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after the reboot: %v, want ECONNRESET", err)
	}
	_, addr = startOn(t, h)
	start := time.Now()
	expectEcho(t, dial(t, addr), "new life")
	if took := time.Since(start); took < 80*time.Millisecond {
		t.Errorf("a dial and an echo took %v on a link with a round trip of 40 ms", took)
	}
	do(t, h.Impair(Both, Impairment{}))
	expectPlainPort(t, h)
}

// If a killed host still had packets, such as its FIN, on a slow and delayed link, they never
// arrive, even if the host returns at once.
func TestNothingLeaksFromADelayedLink(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	for name, h := range map[string]*Host{"in the switch": newHost(t, s, 2), "behind a router": newRouted(t, s, 3)} {
		t.Run(name, func(t *testing.T) {
			client, server := pair(t, nil, h)
			expectPassing(t, client, server)
			do(t, h.Impair(FromHost, Impairment{Rate: 1e6, Delay: 2 * silence}))
			_, err := server.Write(make([]byte, 20_000)) // 160 ms
			do(t, err)
			if _, err := io.ReadFull(client, make([]byte, 1000)); err != nil {
				t.Fatal(err)
			}
			do(t, h.Drop(Both))
			do(t, server.Close())
			readUntilSilence(t, client) // everything that arrived is now acknowledged
			do(t, h.Reboot())
			// The client sends nothing, so the new host does not answer with RST.
			readUntilSilence(t, client)
			expectEstablished(t, client)
		})
	}
}

// readUntilSilence reads the data that has arrived. It fails the test if the stream ends.
func readUntilSilence(t *testing.T, conn net.Conn) {
	t.Helper()
	defer conn.SetReadDeadline(time.Time{})
	for {
		conn.SetReadDeadline(time.Now().Add(silence))
		_, err := conn.Read(make([]byte, 4096))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		do(t, err)
	}
}

// expectEndAfter writes word and waits for the end of the stream.
func expectEndAfter(t *testing.T, conn net.Conn, word string) error {
	t.Helper()
	_, err := io.WriteString(conn, word)
	do(t, err)
	return expectEnd(t, conn)
}

func TestFlagsDropped(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	p, addr := startOn(t, h)
	conn := dial(t, addr)
	expectEcho(t, conn, "hello")

	// The FIN is lost, but the host is alive and answers the next packet with RST.
	do(t, h.DropFlags(FromHost, FIN))
	p.Kill()
	expectSilence(t, conn)
	expectEstablished(t, conn)
	if err := expectEndAfter(t, conn, "anybody?"); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("ended with %v, want ECONNRESET", err)
	}

	// FIN and RST are lost: silence, although all else passes.
	do(t, h.Heal())
	p, addr = startOn(t, h)
	conn = dial(t, addr)
	expectEcho(t, conn, "hello")
	do(t, h.DropFlags(FromHost, FIN|RST))
	expectEcho(t, conn, "data passes")
	p.Kill()
	_, err := io.WriteString(conn, "anybody?")
	do(t, err)
	expectSilence(t, conn)
	if info := expectEstablished(t, conn); info.Unacked == 0 {
		t.Error("data to a killed process was acknowledged")
	}
	if n, err := h.Dropped(); n < 2 || err != nil {
		t.Errorf("%d packets dropped, %v; want a FIN and a RST at least", n, err)
	}

	// It can be undone: the retransmission is answered.
	do(t, h.Heal())
	if err := expectEnd(t, conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after Heal: %v, want ECONNRESET", err)
	}
	_, addr = startOn(t, h)
	conn = dial(t, addr)
	expectEcho(t, conn, "old")
	do(t, h.DropFlags(ToHost, SYN))
	expectEcho(t, conn, "an open connection lives")
	if _, err := net.DialTimeout("tcp4", addr, silence); !isTimeout(err) {
		t.Errorf("a new one without SYN: %v", err)
	}
	do(t, h.DropFlags(ToHost, 0))
	expectEcho(t, dial(t, addr), "new")
}

// isTimeout reports whether a dial got no answer.
func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}

func TestImpairmentIsValidated(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	for _, im := range []Impairment{
		{Loss: -0.1}, {Loss: 1.1}, {Loss: math.NaN()}, {Rate: -1}, {Rate: 1}, {Rate: math.MaxInt64},
		{MTU: -1}, {MTU: minMTU - 1}, {MTU: maxMTU + 1}, {Queue: -1}, {Queue: math.MaxInt}, {Delay: -1}, {Delay: MaxDelay + 1}, {Jitter: 1}, {Delay: 1, Jitter: -1},
	} {
		if err := h.Impair(Both, im); err == nil {
			t.Errorf("%+v was accepted", im)
		}
	}
	_, addr := startOn(t, h)
	conn := dial(t, addr)
	for _, im := range []Impairment{{Rate: minRate}, {Rate: maxRate}, {Rate: 1e6, Queue: maxQueue}, {Loss: 1e-12}, {MTU: maxMTU}} {
		do(t, h.Impair(Both, im))
		expectEcho(t, conn, "the extremes work")
	}
	do(t, h.Impair(Both, Impairment{Delay: MaxDelay}))
	_, err := io.WriteString(conn, "for a minute")
	do(t, err)
	expectSilence(t, conn)
	do(t, h.Impair(Both, Impairment{})) // the delayed data passes at once
	expectBytes(t, conn, "for a minute")
}

// After an error, the same call tries again: it does not return nil while nothing is in effect.
func TestImpairAfterError(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	h := newHost(t, needSwitch(t), 2)
	ns := h.cable.ns
	for name, im := range map[string]Impairment{"loss": {Loss: 1}, "MTU": {MTU: 100}, "rate": {Rate: minRate}, "delay": {Delay: time.Second}} {
		h.cable.ns = h.sw.ns // has no link with the name of the host's
		for range 2 {
			if err := h.Impair(FromHost, im); err == nil {
				t.Errorf("%s: no error although the link is missing", name)
			}
		}
		h.cable.ns = ns
		do(t, h.Impair(FromHost, Impairment{}))
		expectPlainPort(t, h)
	}
}
