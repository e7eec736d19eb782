//go:build slow

package conformance

import (
	"net"
	"testing"

	"vigil/internal/testenv"
)

// TestTranscripts runs every script against Vigil, with its own sockets and with a plain net.Conn.
// The input is divided into writes in several ways.
func TestTranscripts(t *testing.T) {
	t.Parallel()
	styles := []style{coalesced, byLine, byByte}
	if testenv.Race {
		styles = styles[:1] // "a byte per read" divides the input, too
	}
	playAll(t, startVigil, styles...)
	t.Run("a byte per read", func(t *testing.T) {
		playAll(t, plainVigil(1), coalesced)
	})
}

// plainVigil starts Vigil with a plain net.Conn for each client, see plainListener.
func plainVigil(atOnce int) func(testing.TB, limits) *rival {
	return func(t testing.TB, l limits) *rival {
		cfg := vigilConfig(l)
		cfg.Listener = plainListener{listenLocal(t), atOnce}
		b := start(t, cfg)
		return &rival{name: "vigil", addr: b.Addr().String(), connected: b.NumClients}
	}
}

// TestTranscriptsOfStockServer runs the same scripts against nats-server. So Vigil must behave like
// nats-server.
func TestTranscriptsOfStockServer(t *testing.T) {
	t.Parallel()
	playAll(t, startStock, byLine, byByte, coalesced)
}

// minScripts is the minimum number of scripts, so that none gets lost unnoticed. The scripts define
// how Vigil behaves.
const minScripts = 300

func playAll(t *testing.T, start func(testing.TB, limits) *rival, styles ...style) {
	scripts := allScripts(t)
	if len(scripts) < minScripts {
		t.Errorf("%d scripts, want at least %d", len(scripts), minScripts)
	}
	brokers := newStable(t, start)
	t.Run("scripts", func(t *testing.T) { // ends before the brokers are stopped
		for _, s := range scripts {
			for _, how := range styles {
				t.Run(s.name+"/"+how.String(), func(t *testing.T) {
					t.Parallel()
					r := brokers.take(s.config)
					if r.name == "stock" && how == byByte && s.name == "carriage_return_in_arguments" {
						// If a read ends with the carriage return, nats-server treats that as the
						// end of the line. So the result depends on timing.
						testenv.Must(t, brokers.giveBack(s.config, r))
						t.Skip("SKIP: nats-server's result depends on how the bytes are divided into reads")
					}
					s.play(t, r, how)
					testenv.Must(t, brokers.giveBack(s.config, r))
				})
			}
		}
	})
}

func listenLocal(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// plainListener hides that its connections are sockets, so the broker uses a plain net.Conn. A read
// returns at most atOnce bytes. 0 is no limit.
type plainListener struct {
	net.Listener
	atOnce int
}

func (l plainListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainConn{conn, l.atOnce}, nil
}

type plainConn struct {
	net.Conn
	atOnce int
}

func (c *plainConn) Read(p []byte) (int, error) {
	if c.atOnce > 0 && len(p) > c.atOnce {
		p = p[:c.atOnce]
	}
	return c.Conn.Read(p)
}

func (c *plainConn) CloseWrite() error {
	return c.Conn.(interface{ CloseWrite() error }).CloseWrite()
}
