package lesson

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"vigil/heartbeat/udp"
	"vigil/internal/lab/fault"
)

// CompanionCommand is a hidden command of vigil-lab, which calls Companion. The experiments start it on
// the virtual hosts that will vanish. Its argument is the address to listen on.
const CompanionCommand = "lesson-companion"

// companionRate is the maximum number of probes per second that a companion answers. The experiments
// never send more.
const companionRate = 100_000

// Companion is the peer in the measurements, a server that only answers: over TCP it sends all data back,
// and over UDP it answers the probes of package udp. When it listens, it writes its address to stdout. It
// ends with its parent process, or when ctx is done.
func Companion(ctx context.Context, address string, stdout io.Writer) error {
	fault.ExitWithParent()
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("lesson: companion: %w", err)
	}
	defer l.Close()
	datagrams, err := net.ListenPacket("udp", l.Addr().String())
	if err != nil {
		return fmt.Errorf("lesson: companion: %w", err)
	}
	defer datagrams.Close()
	ctx, cancel := context.WithCancel(ctx)
	var answering sync.WaitGroup
	defer answering.Wait()
	defer cancel()
	// This goroutine ends when ctx is done. Companion waits for it.
	answering.Go(func() { _ = udp.Responder{Rate: companionRate, Burst: companionRate}.Serve(ctx, datagrams) })
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	if _, err := fmt.Fprintln(stdout, l.Addr()); err != nil {
		return fmt.Errorf("lesson: companion: tell: %w", err)
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("lesson: companion: accept: %w", err)
		}
		// This goroutine ends with its connection, which the experiment closes, or with the process.
		go func() {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}()
	}
}

// companion is a process that runs Companion on its own virtual host.
type companion struct {
	index   int // number of the companion, from 0
	host    *fault.Host
	address string
}

// start creates the host and starts the process.
func (c *companion) start(ctx context.Context, sw *fault.Switch) (err error) {
	if c.host, err = sw.NewHost(firstCompanionHost + c.index); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c.address = net.JoinHostPort(c.host.Addr().String(), fmt.Sprint(DefaultPort))
	_, err = fault.StartProcess(ctx, fault.Command{Args: []string{CompanionCommand, c.address}, Host: c.host})
	return err
}

// withCompanions starts n companions, calls f concurrently for each of them, and ends them. This process
// must have been started by fault.RunIsolated.
func withCompanions(ctx context.Context, n int, f func(*companion) error) (err error) {
	sw, err := fault.NewSwitch()
	if err != nil {
		return fmt.Errorf("hosts that vanish need network namespaces: %w", err)
	}
	defer func() { err = errors.Join(err, sw.Close()) }()
	all := make([]*companion, n)
	for k := range all {
		all[k] = &companion{index: k}
	}
	if err := fault.Each(all, func(c *companion) error { return c.start(ctx, sw) }); err != nil {
		return err
	}
	return fault.Each(all, f)
}

// firstCompanionHost is the host number of the first companion. Host 1 is this process.
const firstCompanionHost = 2
