package bench

import (
	"fmt"
	"io"
	"net"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab/fault"
)

// RelayCommand is the hidden command of the lab's program that runs the relay. Its argument is the address to listen
// on.
const RelayCommand = "relay"

// relayBuffer is the size of the relay's read buffer, in bytes.
const relayBuffer = 64 << 10

// ServeRelay runs the relay, which does the minimum that any broker must do: it reads from one connection and writes
// the same bytes to another. It prints its address to out. It serves one pair of connections after another. The process
// ends with its parent.
func ServeRelay(addr string, out io.Writer) error {
	fault.ExitWithParent()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("bench: relay: %w", err)
	}
	defer l.Close()
	if _, err := fmt.Fprintf(out, "relay://%s\n", l.Addr()); err != nil {
		return fmt.Errorf("bench: relay: print the address: %w", err)
	}
	for {
		if err := relayPair(l); err != nil {
			return fmt.Errorf("bench: relay: %w", err)
		}
	}
}

// relayPair serves two connections, a source and a destination, until the source ends.
func relayPair(l net.Listener) error {
	var source, destination net.Conn
	for source == nil || destination == nil {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		defer c.Close()
		end := make([]byte, 1)
		if _, err := io.ReadFull(c, end); err != nil {
			return err
		}
		if _, err := c.Write(end); err != nil {
			return err
		}
		if end[0] == load.RelayDestination {
			destination = c
		} else {
			source = c
		}
	}
	// With io.Copy, the kernel would copy the bytes (splice). A broker must read them, and so must the relay. The loop
	// ends when the load generator closes the connections.
	buf := make([]byte, relayBuffer)
	for {
		n, err := source.Read(buf)
		if err != nil {
			return nil
		}
		if _, err := destination.Write(buf[:n]); err != nil {
			return nil
		}
	}
}
