package transport

import (
	"net"
	"testing"

	"vigil/internal/testenv"
)

// endless is a transport that always has data to read, and accepts all writes.
type endless struct{ net.Conn }

func (endless) Read(b []byte) (int, error)  { return 100, nil }
func (endless) Write(b []byte) (int, error) { return len(b), nil }

func newEndless() *Conn { return New(nil, NewClient(Config{}), Dialled{Conn: endless{}}) }

// BenchmarkConn measures the overhead of the guard for each Read and Write of nats.go.
func BenchmarkConn(b *testing.B) {
	c := newEndless()
	buf := make([]byte, 1000)
	b.Run("Read", func(b *testing.B) {
		for b.Loop() {
			_, _ = c.Read(buf)
		}
	})
	b.Run("Write", func(b *testing.B) {
		for b.Loop() {
			_, _ = c.Write(buf)
		}
	})
}

func TestConnAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	c := newEndless()
	buf := make([]byte, 1000)
	if n := testing.AllocsPerRun(1000, func() {
		_, _ = c.Read(buf)
		_, _ = c.Write(buf)
	}); n > 0 {
		t.Errorf("%v allocations for a Read and a Write", n)
	}
}
