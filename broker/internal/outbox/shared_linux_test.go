package outbox

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"vigil/broker/internal/netpoll"
	"vigil/internal/testenv"
)

// memoryFiles returns the number of open files from newMemoryFile.
func memoryFiles() (n int) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.Contains(target, strings.TrimRight(string(memoryFileName), "\x00")) {
			n++
		}
	}
	return n
}

// plainSocket is a connection that does not change the data.
type plainSocket struct{ netpoll.Socket }

func (s *plainSocket) TryWrite(p []byte) (int, error) { return s.Write(p) }
func (s *plainSocket) CallWritable(bool)              {}
func (s *plainSocket) Unwrapped() *netpoll.Socket     { return &s.Socket }

// socketPair returns a socket with a small buffer, and the descriptor of its other end.
func socketPair(t *testing.T) (s *plainSocket, peer int) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Close(fds[0])
		_ = syscall.Close(fds[1])
	})
	if err := syscall.SetsockoptInt(fds[0], syscall.SOL_SOCKET, syscall.SO_SNDBUF, 64<<10); err != nil {
		t.Fatal(err)
	}
	s = new(plainSocket)
	s.Init(nil, fds[0], new(netpoll.Task), nil)
	return s, fds[1]
}

// tryWrite reports exactly the bytes that the socket has taken, with and without a file.
func TestSharedOutputWritesAPart(t *testing.T) {
	if sysMemfdCreate == 0 {
		t.Skip("no files in memory on this architecture")
	}
	output := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(output)
	for _, c := range []struct {
		name      string
		shared    Shared
		wantFiles int
	}{
		{"many clients", NewShared(output, minSharingClients), 1},
		{"few clients", NewShared(output, minSharingClients-1), 0},
		{"sendfile fails", Shared{buf: output, hasFile: true, file: -1}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, peer := socketPair(t)
			n, err := c.shared.tryWrite(s)
			if err != nil || n == 0 || n == len(output) {
				t.Fatalf("tryWrite returns %d and %v, want a part of %d bytes", n, err, len(output))
			}
			if files := memoryFiles(); files != c.wantFiles {
				t.Errorf("%d files in memory, want %d", files, c.wantFiles)
			}
			c.shared.Close()
			got := make([]byte, len(output))
			if m, err := syscall.Read(peer, got); m != n || !bytes.Equal(got[:n], output[:n]) {
				t.Errorf("the peer has read %d bytes (error %v), want the first %d of the output", m, err, n)
			}
			if files := memoryFiles(); files != 0 {
				t.Errorf("%d files in memory after close", files)
			}
		})
	}
}

// The bytes come from the file, even when a write continues in the middle.
func TestSharedOutputUsesTheFile(t *testing.T) {
	file, ok := newMemoryFile([]byte("from the file"))
	if !ok {
		t.Skip("no files in memory on this system")
	}
	shared := Shared{buf: []byte("FROM THE HEAP"), hasFile: true, file: file}
	defer shared.Close()
	s, peer := socketPair(t)
	_, _ = shared.tryWrite(s)
	_, _ = s.WriteWith(shared.sendRest, shared.buf[len("FROM"):])
	got := make([]byte, 100)
	n, err := syscall.Read(peer, got)
	if got, want := string(got[:max(n, 0)]), "from the file the file"; got != want {
		t.Errorf("the peer has read %q (error %v), want %q", got, err, want)
	}
}

func TestSharedOutputToAClosedPeer(t *testing.T) {
	s, peer := socketPair(t)
	if err := syscall.Shutdown(peer, syscall.SHUT_RDWR); err != nil {
		t.Fatal(err)
	}
	shared := NewShared(make([]byte, minSharedBytes), minSharingClients)
	defer shared.Close()
	if _, err := shared.tryWrite(s); err == nil {
		t.Error("tryWrite returns no error")
	}
}

func TestSharedOutputAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	s, peer := socketPair(t)
	output, got := make([]byte, minSharedBytes), make([]byte, minSharedBytes)
	allocations := testing.AllocsPerRun(20, func() {
		shared := NewShared(output, minSharingClients)
		if n, err := shared.tryWrite(s); n != len(output) {
			t.Errorf("tryWrite returns %d and %v, want %d", n, err, len(output))
		}
		shared.Close()
		_, _ = syscall.Read(peer, got)
	})
	if allocations > 0 {
		t.Errorf("%v allocations, want 0", allocations)
	}
}
