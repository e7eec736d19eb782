package netpoll

import (
	"syscall"
	"testing"

	"vigil/internal/testenv"
)

// The kernel watches a socket until its last reference is gone. The duplicate in this test is such a reference.
func TestClosedSocketLeavesEpoll(t *testing.T) {
	p, err := New(1, func(func()) {}) // without workers, so that the test gets the events
	testenv.Must(t, err)
	defer p.Close()
	defer p.Stop()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	testenv.Must(t, err)
	defer syscall.Close(pair[1])
	duplicate, err := syscall.Dup(pair[0])
	testenv.Must(t, err)
	defer syscall.Close(duplicate)
	eventsAfterWrite := func() int {
		_, err := syscall.Write(pair[1], []byte("x"))
		testenv.Must(t, err)
		return p.epollWait(false)
	}

	var s Socket
	s.Init(p, pair[0], new(Task), nil)
	testenv.Must(t, s.Watch(nil))
	if n := eventsAfterWrite(); n != 1 {
		t.Errorf("the open socket has %d events, want 1", n)
	}
	s.CloseNow()
	if n := eventsAfterWrite(); n != 0 {
		t.Errorf("the closed socket has %d events", n)
	}
}
