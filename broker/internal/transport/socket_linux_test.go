package transport

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"vigil/broker/internal/netpoll"
	"vigil/internal/testenv"
)

// drain reads up to the end of the stream, even if there are no further events and a read returns
// less than requested.
func TestSocketIsDrainedToItsEnd(t *testing.T) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(pair[0]) }) // after the poller has stopped
	if _, err := syscall.Write(pair[1], []byte("junk")); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Close(pair[1]); err != nil {
		t.Fatal(err)
	}
	c := new(drainingOwner)
	c.socket = NewSocket(startPoller(t), pair[0], new(netpoll.Task), c, false)
	c.socket.StopReading()
	c.socket.raw.Start() // without Watch, so that there are no events
	until := time.Now().Add(testenv.Patience)
	c.socket.Drain(until, 1<<20)
	if !time.Now().Before(until) {
		t.Errorf("the end is not seen in %v", testenv.Patience)
	}
}

// drainingOwner is the owner of a socket whose reading has ended.
type drainingOwner struct {
	Owner  // nil: such a socket calls none of its methods
	socket *Socket
}

func (o *drainingOwner) Turn(events uint32) (left uint32) {
	left, _ = o.socket.BeginTurn(events)
	return left
}

// overtakenFrames lets a test act during a read of a Socket.
type overtakenFrames struct {
	framed // nil: no other method is called
	conn   overtakenConn
}

func (f *overtakenFrames) Read(p []byte) (int, error) { return f.conn.Read(p) }

func TestSocketDropsDataAfterInterrupt(t *testing.T) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	testenv.Must(t, err)
	defer syscall.Close(fd)
	s := NewSocket(startPoller(t), fd, new(netpoll.Task), new(drainingOwner), false) // not started, so it gets no turns
	s.framed = &framedSocket{socket: s, conn: &overtakenFrames{conn: overtakenConn{interrupt: s.Interrupt}}}
	s.ReadOnce(syscall.EPOLLIN, newTestInput(), wantInterrupted(t))
}

func startPoller(t *testing.T) *netpoll.Poller {
	var workers sync.WaitGroup
	p, err := netpoll.New(1, workers.Go)
	testenv.Must(t, err)
	t.Cleanup(func() {
		p.Stop()
		workers.Wait()
		p.Close()
	})
	return p
}
