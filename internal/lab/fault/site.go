package fault

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// AddrPlaceholder is the text in a Command's Args and Env that Site.Start replaces with the
// host:port on which the broker must listen.
const AddrPlaceholder = "{addr}"

// Mode is how a Site simulates a power loss. A proxy is less realistic than dropped packets
// (see Limits), so the lab's reports name the mode in which they were measured.
type Mode string

const (
	// PacketsDropped runs the broker on a host in a network namespace, and a switch drops the
	// packets of that host. Clients see the same as after a real power loss.
	PacketsDropped Mode = "packets-dropped"
	// Proxied runs the broker behind a TCP proxy in user space that stops forwarding. It is for
	// machines without network namespaces.
	Proxied Mode = "proxy"
)

// Limits returns one sentence about what the mode cannot show.
func (m Mode) Limits() string {
	switch m {
	case PacketsDropped:
		return "virtual links have no packet loss, delay or rate limit of their own, and all hosts share the machine's CPUs and clock."
	case Proxied:
		return "the kernel in front of the proxy continues to acknowledge data and to accept connections, so TCP keep-alive, TCP_USER_TIMEOUT and new dials see a living host, and no RST arrives when the host returns."
	}
	return "unknown mode."
}

// Best returns PacketsDropped if this process can create a Switch, otherwise Proxied and the
// reason.
func Best() (Mode, error) {
	site, err := NewSite(PacketsDropped)
	if err != nil {
		return Proxied, err
	}
	if err := site.Close(); err != nil {
		return Proxied, err
	}
	return PacketsDropped, nil
}

// Site runs a broker that can vanish and return, always at the same address. Do not call its methods
// concurrently, except for Close, Mode, Addr and Host.
type Site struct {
	// Fixed after construction.
	mode   Mode
	addr   string // the address that clients connect to
	listen string // the address on which the broker must listen
	host   *Host  // nil with Proxied

	// Fixed after construction: the methods of the host or of the proxy, according to the mode.
	cut                          func(Direction) error
	mend, vanish, restore, close func() error

	mu       sync.Mutex
	proc     *Process // guarded by mu; nil before Start and after Vanish
	vanished bool     // guarded by mu; true from Vanish to Restore
	closed   bool     // guarded by mu
}

// Mode returns the mode of the site.
func (s *Site) Mode() Mode { return s.mode }

// Addr returns the host:port that clients connect to. It never changes. With Proxied it is the
// proxy's address, and not the one in the broker's URL.
func (s *Site) Addr() string { return s.addr }

// errNoHost is the error for faults of packets, which a proxy cannot simulate.
var errNoHost = &UnsupportedError{"packet faults", errors.New("the broker is behind a proxy, and not in its own network namespace")}

// Host returns the site's host, for faults of packets and links. To disconnect or reboot the host, use
// the methods of Site: Cut, Vanish and Restore. With Proxied there is no host, and the error is an
// *UnsupportedError.
func (s *Site) Host() (*Host, error) {
	if s.host == nil {
		return nil, errNoHost
	}
	return s.host, nil
}

// Start starts the broker process c on this site and waits for its URL. It replaces AddrPlaceholder
// in c, and ignores c.Host. Only one process can run on a site at a time.
func (s *Site) Start(ctx context.Context, c Command) (*Process, error) {
	if err := s.checkStart(); err != nil {
		return nil, err
	}
	c = c.withAddr(s.listen)
	c.Host = s.host
	p, err := StartProcess(ctx, c)
	if err != nil {
		return nil, err
	}
	if _, err := dialAddr(p.URL()); err != nil { // does not dial: only checks that the printed URL has a port
		p.Kill()
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		p.Kill()
		return nil, ErrClosed
	}
	s.proc = p
	return p, nil
}

// checkStart returns an error if no process can be started now.
func (s *Site) checkStart() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return ErrClosed
	case s.vanished:
		return errors.New("fault: start on site: the host has vanished; call Restore first")
	case s.proc == nil:
		return nil
	}
	select {
	case <-s.proc.Done():
		return nil
	default:
		return fmt.Errorf("fault: start on site: process %d is still running there", s.proc.PID())
	}
}

// Cut drops packets in direction dir, in addition to earlier cuts. No process ends, and neither
// side gets a FIN or RST.
func (s *Site) Cut(dir Direction) error { return s.cut(dir) }

// Mend ends all cuts. Connections continue, and the lost data arrives late.
func (s *Site) Mend() error {
	s.mu.Lock()
	vanished := s.vanished
	s.mu.Unlock()
	if vanished { // Mend would let packets of the killed process pass, such as its FIN
		return errors.New("fault: mend site: the host has vanished; call Restore first")
	}
	return s.mend()
}

// Vanish simulates a power loss. It first drops all packets and then kills the process with
// SIGKILL, so neither FIN nor RST ever arrives.
func (s *Site) Vanish() error {
	if err := s.vanish(); err != nil {
		return err
	}
	s.mu.Lock()
	s.vanished = true
	s.mu.Unlock()
	s.kill()
	return nil
}

// kill kills the process, if there is one.
func (s *Site) kill() {
	s.mu.Lock()
	p := s.proc
	s.proc = nil
	s.mu.Unlock()
	if p != nil {
		p.Kill()
	}
}

// Restore makes the host available again at the same address, without old connections. No broker runs
// on it: call Start to start one.
func (s *Site) Restore() error {
	if err := s.Vanish(); err != nil { // needed if the caller has not called Vanish
		return err
	}
	if err := s.restore(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vanished = false
	return nil
}

// Close kills the process and waits until it and the host or proxy are gone. Later calls do
// nothing.
func (s *Site) Close() error {
	s.mu.Lock()
	closed := s.closed
	s.closed = true
	s.mu.Unlock()
	if closed {
		return nil
	}
	return s.close()
}

// NewSite creates a site of the given mode. All PacketsDropped sites of a process share one Switch.
// If this machine does not support the mode, the error is an *UnsupportedError with the reason.
func NewSite(mode Mode) (*Site, error) {
	switch mode {
	case PacketsDropped:
		return newHostSite()
	case Proxied:
		return newProxySite()
	}
	return nil, fmt.Errorf("fault: new site: unknown mode %q", mode)
}

// withAddr returns a copy of c with addr in place of AddrPlaceholder.
func (c Command) withAddr(addr string) Command {
	replace := func(in []string) []string {
		out := make([]string, len(in))
		for i, s := range in {
			out[i] = strings.ReplaceAll(s, AddrPlaceholder, addr)
		}
		return out
	}
	c.Args, c.Env = replace(c.Args), replace(c.Env)
	return c
}
