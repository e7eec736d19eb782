package natstest

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// settings creates the options of a nats-server. It is used for each start and reload of the server.
type settings struct {
	Config
	dir  string                // for JetStream, and for the files of readFile
	join func(*server.Options) // sets the options for the cluster

	mu      sync.Mutex
	changes []func(*server.Options) // guarded by mu: the change functions of all calls of Reload
}

func newSettings(t testing.TB, c Config, join func(*server.Options)) *settings {
	return &settings{Config: c, dir: t.TempDir(), join: join}
}

// addChange adds a change to all options that are created from now on.
func (s *settings) addChange(change func(*server.Options)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, change)
}

// options returns the options of a server that announces addr as its address.
func (s *settings) options(addr net.Addr) (*server.Options, error) {
	o := &server.Options{}
	if s.File != "" {
		var err error
		if o, err = readFile(s.File, s.dir); err != nil {
			return nil, fmt.Errorf("natstest: Config.File: %w", err)
		}
		allowInProcess(o)
	}
	if !hasLogin(o) {
		if (s.User == "") != (s.Password == "") {
			return nil, errors.New("natstest: one of Config.User and Password is empty, and nats-server would let in clients without a password: set both")
		}
		o.Username, o.Password, o.Authorization = s.User, s.Password, s.Token
	}
	o.LameDuckDuration, o.LameDuckGracePeriod = time.Second, time.Millisecond
	if o.JetStream = o.JetStream || s.JetStream || s.Config.Config.JetStream; o.JetStream {
		o.StoreDir = s.dir
	}
	s.join(o)
	if s.Server != nil {
		s.Server(o)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, change := range s.changes {
		change(o)
	}
	// Clients connect in process, so the server does not need a port for them. But without a listener
	// nats-server has no lame duck mode. So it listens on a random port, except in a testing/synctest
	// bubble, where addr is not a TCP address.
	_, sockets := addr.(*net.TCPAddr)
	o.Host, o.Port, o.ClientAdvertise, o.DontListen = "127.0.0.1", server.RANDOM_PORT, addr.String(), !sockets
	o.NoSigs, o.NoLog = true, true
	return o, nil
}

// hasLogin reports whether the options of a file have any form of login.
func hasLogin(o *server.Options) bool {
	hasSingleLogin := o.Username != "" || o.Password != "" || o.Authorization != ""
	hasOperator := len(o.TrustedOperators) > 0 || len(o.TrustedKeys) > 0
	return hasSingleLogin || hasOperator || len(o.Users) > 0 || len(o.Nkeys) > 0 || o.AuthCallout != nil
}

// allowInProcess lets in the users that may connect by TCP. Their connections reach the server in process,
// which is another type of connection for nats-server.
func allowInProcess(o *server.Options) {
	allow := func(types map[string]struct{}) {
		if _, ok := types["STANDARD"]; ok {
			types["IN_PROCESS"] = struct{}{}
		}
	}
	for _, u := range o.Users {
		allow(u.AllowedConnectionTypes)
	}
	for _, u := range o.Nkeys {
		allow(u.AllowedConnectionTypes)
	}
}
