package matrix

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// URLPlaceholder is replaced with the broker's URL in a program's command line.
const URLPlaceholder = "{url}"

// WatchCommand is the hidden command of the lab's program that watches the connections of a user's program, on the
// same host. Its argument is the broker's address.
const WatchCommand = "watch"

// programContender returns a client under test that runs the user's program, a NATS client. n is the program's index. The
// program reports no events. Instead, the lab watches all connections of its host (network namespace), on which no other
// client runs.
func programContender(n int, command string) lab.Contender {
	name := "program"
	if n > 0 {
		name += "-" + strconv.Itoa(n+1)
	}
	return lab.Contender{Name: name, About: command, MaxDetectionText: "unknown", Command: command, Start: startProgram}
}

// ErrProgram means that the user's program did not connect. The error text includes the program's output.
var ErrProgram = errors.New("it did not connect")

// startProgram starts the user's program, and a second process that runs Watch on the same host. It waits until the program
// is connected or has ended.
func startProgram(ctx context.Context, s *lab.Stage, x *lab.ClientProcess) (err error) {
	// StartProcess waits for a line on standard output. The shell writes this line, because the program does not. The
	// program's output goes to standard error: StartProcess keeps the last lines of it for error messages.
	line := "echo started; exec 1>&2; exec " + strings.ReplaceAll(x.Command, URLPlaceholder, "nats://"+s.Servers[0].Addr())
	x.Proc, err = fault.StartProcess(ctx, fault.Command{Path: "/bin/sh", Args: []string{"-c", line}, Host: x.Host})
	if err != nil {
		return err
	}
	// The second process writes its line when the program is connected. connecting ends the wait for this line if the program
	// ends first. It has no effect on the second process after StartProcess has returned.
	connecting, cancel := context.WithCancel(ctx)
	defer cancel()
	// This goroutine ends when the program has ended or startProgram returns.
	go func() {
		select {
		case <-x.Proc.Done():
			cancel()
		case <-connecting.Done():
		}
	}()
	_, err = fault.StartProcess(connecting, fault.Command{Args: []string{WatchCommand, s.Servers[0].Addr()}, Host: x.Host, Stderr: x.Record})
	if err == nil {
		return nil
	}
	select {
	case <-x.Proc.Done():
		err = fmt.Errorf("%w: %q has ended: %s", ErrProgram, x.Command, exitText(x.Proc))
	default:
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("%w: %q runs, but has no connection to {url}; %s", ErrProgram, x.Command, outputOf(x.Proc))
		}
	}
	return err
}

// exitText returns the exit status of a process and its output.
func exitText(p *fault.Process) string {
	status := "exit status 0"
	if err := p.Err(); err != nil {
		status = err.Error()
	}
	return status + "; " + outputOf(p)
}

func outputOf(p *fault.Process) string {
	if words := p.LastWords(); words != "" {
		return "its output: " + words
	}
	return "it has no output"
}

// watchInterval is how often the table of connections is read.
const watchInterval = 20 * time.Millisecond

// Watch watches the connections from this host to a broker until ctx ends or the process loses its parent. It writes a
// line to stdout once there is a connection. Then it reports lost and new connections as lines of JSON to stderr.
func Watch(ctx context.Context, addr string, stdout, stderr io.Writer) error {
	fault.ExitWithParent()
	broker, err := netip.ParseAddrPort(addr)
	if err != nil {
		return fmt.Errorf("lab: watch: %w", err)
	}
	reports := lab.NewReporter(stderr, nil)
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	var seen connections
	for connected := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		now, err := readConnections(broker.Port())
		if err != nil {
			return fmt.Errorf("lab: watch: %w", err)
		}
		switch {
		case !connected && len(now) > 0:
			if _, err := fmt.Fprintln(stdout, "connected"); err != nil {
				return fmt.Errorf("lab: watch: tell: %w", err)
			}
			connected = true
		case connected:
			for range seen.notIn(now) {
				// SelfDetected means that the client detected the loss itself. The table does not show whether it did, so
				// this is an assumption.
				reports.Report(lab.Event{Kind: lab.EventLost, SelfDetected: true})
			}
			for range now.notIn(seen) {
				reports.Report(lab.Event{Kind: lab.EventConnected})
			}
		}
		seen = now
	}
}

// connections is a set of established connections, by inode.
type connections map[uint64]bool

// notIn returns how many connections of c are not in other.
func (c connections) notIn(other connections) (n int) {
	for inode := range c {
		if !other[inode] {
			n++
		}
	}
	return n
}

// readConnections returns the established connections to a port in this network namespace. A connection that its
// process has closed has no inode, even if the kernel still keeps it.
func readConnections(port uint16) (connections, error) {
	all := make(connections)
	for _, file := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		table, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) && strings.HasSuffix(file, "6") {
			continue // no IPv6
		}
		if err != nil {
			return nil, err
		}
		if err := parseConnections(table, port, all); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, nil
}

// parseConnections finds the established connections to a port in table, and adds them to found. table has the format of
// /proc/net/tcp, see proc_net_tcp(5).
func parseConnections(table []byte, port uint16, found connections) error {
	const (
		remote, state, inode = 2, 3, 9 // columns of the table
		established          = "01"
	)
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) <= inode {
			return fmt.Errorf("line %q: want %d fields", strings.TrimSuffix(line, "\n"), inode+1)
		}
		if fields[state] != established {
			continue
		}
		_, hex, _ := strings.Cut(fields[remote], ":")
		p, err := strconv.ParseUint(hex, 16, 16)
		if err != nil {
			return fmt.Errorf("port %q: %w", hex, err)
		}
		n, err := strconv.ParseUint(fields[inode], 10, 64)
		if err != nil {
			return fmt.Errorf("inode %q: %w", fields[inode], err)
		}
		if uint16(p) == port && n != 0 {
			found[n] = true
		}
	}
	return nil
}
