package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv/natsserver"
)

// serveCommand is the first argument of a server's process.
const serveCommand = "cluster-server"

// The files in the directory of a server. Faults of the network do not affect Unix sockets.
const (
	configFile  = "/conf"
	localSocket = "/local" // for NATS clients
	stateSocket = "/state" // each connection gets a State in JSON
)

// State lists the connections of a server.
type State struct {
	Routes    []uint64         // their IDs, which a process uses only once
	Clients   []string         // their names
	Logins    uint64           // the connections that clients have opened since the start
	Published map[string]int64 // the messages that the server has read, by the name of the client
}

// serve runs a nats-server until its process is killed. The argument is its directory. SIGTERM begins lame duck mode.
// All goroutines of this file end with the process.
func serve(args []string) error {
	fault.ExitWithParent()
	dir := args[0]
	options, err := server.ProcessConfigFile(dir + configFile)
	if err != nil {
		return err
	}
	s, err := natsserver.Run(options)
	if err != nil {
		return err
	}
	if err := listen(dir+localSocket, func(c net.Conn) { forward(c, s) }); err != nil {
		return err
	}
	if err := listen(dir+stateSocket, func(c net.Conn) { writeState(c, s) }); err != nil {
		return err
	}
	running, cancel := fault.UntilTerminated()
	defer cancel()
	fmt.Println(s.ClientURL())
	<-running.Done()
	s.LameDuckShutdown()
	return nil
}

// listen calls handle for each connection to a Unix socket, and then closes the connection.
func listen(path string, handle func(net.Conn)) error {
	_ = os.Remove(path) // a killed server leaves its sockets
	l, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				handle(c)
			}()
		}
	}()
	return nil
}

// forward makes c a client of s.
func forward(c net.Conn, s *server.Server) {
	inner, err := s.InProcessConn()
	if err != nil {
		return
	}
	go func() {
		defer inner.Close()
		_, _ = io.Copy(inner, c)
	}()
	_, _ = io.Copy(c, inner)
}

// writeState writes nothing after an error, so the reader fails.
func writeState(w io.Writer, s *server.Server) {
	routes, err := s.Routez(nil)
	if err != nil {
		return
	}
	clients, err := s.Connz(nil)
	if err != nil {
		return
	}
	general, err := s.Varz(nil)
	if err != nil {
		return
	}
	state := State{Logins: general.TotalConnections, Published: make(map[string]int64)}
	for _, r := range routes.Routes {
		state.Routes = append(state.Routes, r.Rid)
	}
	for _, c := range clients.Conns {
		state.Clients = append(state.Clients, c.Name)
		state.Published[c.Name] += c.InMsgs
	}
	_ = json.NewEncoder(w).Encode(state)
}
