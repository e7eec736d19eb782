package transport

import (
	"sync"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// maxIdleRTT limits IdleRTT. If all PONGs took longer, the reason was a busy server and not the
// distance.
const maxIdleRTT = time.Second

// Server describes the server of a transport.
type Server struct {
	Name        string // for events
	ID, Cluster string // from its INFO; ID is empty while they are not known
	InLameDuck  bool
}

// MayHavePeers reports whether the server may be in a cluster. A leaf node sends its own name as
// that of the cluster.
func (s Server) MayHavePeers() bool { return s.ID == "" || s.Cluster != "" }

// peer has the facts about the server, and about the network path to it.
type peer struct {
	mu sync.Mutex

	// Guarded by mu.
	server Server
	path   liveness.Path
}

func (p *peer) addPong(pingSent, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.path.AddPong(pingSent, now)
}

// Server returns the facts about the server so far.
func (c *Conn) Server() Server {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	return c.peer.server
}

// Rename sets Server.Name.
func (c *Conn) Rename(name string) {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.peer.server.Name = name
}

// Identify sets Server.ID and Server.Cluster.
func (c *Conn) Identify(id, cluster string) {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.peer.server.ID = id
	c.peer.server.Cluster = cluster
}

// MarkLameDuck sets Server.InLameDuck.
func (c *Conn) MarkLameDuck() {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.peer.server.InLameDuck = true
}

// Path returns the evidence of a proxy so far.
func (c *Conn) Path() liveness.Path {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	return c.peer.path
}

// AddPathInfo adds the addresses of an INFO to Path.
func (c *Conn) AddPathInfo(info search.Info) {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.peer.path.AddInfo(info.Port, info.ClientIP)
}

// IdleRTT returns the round trip to the server when no data is queued, or 0 if it is not known yet.
func (c *Conn) IdleRTT() time.Duration { return min(c.Path().MinRTT, maxIdleRTT) }
