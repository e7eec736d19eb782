package proxy

import (
	"sync/atomic"

	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
	"vigil/internal/wire"
)

// server is a connection to a server whose INFO has arrived. The proxy does not log in.
type server struct {
	*peer
	target  search.Target
	url     string // for events
	address string // as in search.Target
	name    string // for which its certificate must be valid
	id      liveness.ServerID
	info    *wire.InfoLine
	infoArg []byte // the JSON of info
	early   []byte // what has arrived together with the INFO

	hasPeers   atomic.Bool // an INFO has shown that the server is in a cluster, or is a leaf node
	inLameDuck atomic.Bool
	ownOKs     atomic.Int64 // the +OKs for the proxy's UNSUBs that are still to come, if the client is verbose
	reported   atomic.Int64 // the unconfirmed messages in the latest event or note
}

// addInfo is called for each INFO.
func (s *server) addInfo(info *wire.InfoLine) {
	if info.Cluster != "" {
		s.hasPeers.Store(true)
	}
	if info.LameDuck {
		s.inLameDuck.Store(true)
	}
}
