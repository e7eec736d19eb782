package lab

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"vigil/internal/lab/fault"
)

// Server is a server of a [Stage].
type Server struct {
	Host *fault.Host    // nil in proxy mode
	Proc *fault.Process // the current process; a restart replaces it

	site    *fault.Site // where the process runs, and the address for clients; stays the same after a restart
	command fault.Command
}

// Addr returns the address for clients.
func (s *Server) Addr() string { return s.site.Addr() }

func (s *Server) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*StartTimeout)
	defer cancel()
	s.Proc, err = s.site.Start(ctx, s.command)
	return err
}

// NumServers returns how many servers the stage has.
func (s *Stage) NumServers() int {
	switch {
	case s.isCluster():
		return clusterSize
	case s.Pair:
		return 2
	}
	return 1
}

// StartServers is the first part of Start: it starts the servers, and adds a stream if the stage needs one. A caller with
// its own clients calls it in place of Start, and then calls steps such as [PowerOff] in place of Play.
func (s *Stage) StartServers(ctx context.Context) error {
	if s.needsStream() {
		var err error
		if s.streamsDir, err = os.MkdirTemp(s.Dir, "streams-"); err != nil {
			return err
		}
	}
	if s.isCluster() {
		return s.startCluster(ctx)
	}
	name, _ := Plain(s.Broker)
	for range s.NumServers() {
		server, err := s.newServer(ctx, name)
		if err != nil {
			return err
		}
		if err := server.start(ctx); err != nil {
			return err
		}
		if s.needsStream() {
			if err := s.addStream(ctx, server, 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// addStream adds the stream for the feed's messages, with the given number of copies.
func (s *Stage) addStream(ctx context.Context, server *Server, replicas int) error {
	return addStream(ctx, s.Security(), server.Addr(), replicas)
}

// newServer makes a host for a server of the named broker, and does not start the server.
func (s *Stage) newServer(ctx context.Context, broker string) (*Server, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	site, err := fault.NewSite(s.Hosts.Mode)
	if err != nil {
		return nil, err
	}
	server := &Server{site: site, command: fault.Command{Args: []string{ServeCommand, broker, fault.AddrPlaceholder}, Env: s.Security().Env()}}
	s.Servers = append(s.Servers, server)
	if s.Hosts.Mode == fault.PacketsDropped {
		if server.Host, err = site.Host(); err != nil {
			return nil, err
		}
	}
	if s.LameDuck && len(s.Servers) == 1 {
		server.command.Args = append(server.command.Args, "--"+LameDuckFlag)
	}
	if s.needsStream() {
		server.command.Args = append(server.command.Args, "--"+StoreFlag, filepath.Join(s.streamsDir, strconv.Itoa(len(s.Servers))))
	}
	return server, s.addARP(server.Host)
}

// addARP adds permanent ARP entries between a host and the servers' hosts. Without them, the kernel would report
// "unreachable" when a host has lost power. With them, the host is only silent.
func (s *Stage) addARP(host *fault.Host) error {
	for _, server := range s.Servers {
		if host == nil || server.Host == host {
			continue
		}
		if err := host.AddARP(server.Host); err != nil {
			return err
		}
	}
	return nil
}
