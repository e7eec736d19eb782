package broker

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// distantListener accepts connections that seem to come from another machine.
type distantListener struct{ net.Listener }

func (l distantListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return distantConn{conn}, err
}

type distantConn struct{ net.Conn }

func (distantConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(203, 0, 113, 9), Port: 1} }

func TestStrangersMustLogIn(t *testing.T) {
	const refusal, connect = "write host: 0.0.0.0 in the last line", `CONNECT {"verbose":false}` + "\r\n"
	localOnly := Ports{Clients: true}
	withGuest := Config{LocalOnly: localOnly, NoAuthUser: "guest", Users: []User{{Name: "guest"}, {Name: "ann", Proof: Password("secret")}}}
	for name, c := range map[string]struct {
		cfg         Config
		isLocal     bool
		input, want string
	}{
		"no login":         {cfg: Config{LocalOnly: localOnly}, input: connect, want: refusal},
		"no CONNECT":       {cfg: Config{LocalOnly: localOnly}, want: refusal},
		"NoAuthUser":       {cfg: withGuest, input: connect, want: refusal},
		"login":            {cfg: withGuest, input: `CONNECT {"verbose":false,"user":"ann","pass":"secret"}` + "\r\n", want: "PONG"},
		"this machine":     {cfg: Config{LocalOnly: localOnly}, isLocal: true, input: connect, want: "PONG"},
		"only other ports": {cfg: Config{LocalOnly: Ports{WebSocket: true, LeafNodes: true, Monitor: true}}, input: connect, want: "PONG"},
	} {
		t.Run(name, func(t *testing.T) {
			l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
			c.cfg.Listener, c.cfg.AuthTimeout = distantListener{l}, testenv.Patience
			if c.isLocal {
				c.cfg.Listener = l
			}
			b := testenv.MustGet[*Broker](t)(Start(c.cfg))
			defer func() { testenv.Must(t, b.Shutdown(context.Background())) }()
			conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
			defer conn.Close()
			testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
			lines := bufio.NewScanner(conn)
			lines.Scan() // INFO

			testenv.MustGet[int](t)(io.WriteString(conn, c.input+"PING\r\n"))

			lines.Scan()
			if got := lines.Text(); !strings.Contains(got, c.want) {
				t.Errorf("got %q and the error %v, want %q", got, lines.Err(), c.want)
			}
		})
	}
}

// allowed_origins accepts no value for a page from a file.
func TestPageFromAFileGetsARemedy(t *testing.T) {
	if text := foreignPage.checkLogin(nil, nil, new(Credentials)).Text; !strings.Contains(text, "http://localhost") {
		t.Errorf("the refusal %q does not advise http://localhost", text)
	}
}

func TestLocalMonitoringRefusesPublicNames(t *testing.T) {
	b := testenv.MustGet[*Broker](t)(Start(Config{Port: RandomPort, MonitorPort: RandomPort}))
	defer func() { testenv.Must(t, b.Shutdown(context.Background())) }()
	_, port, _ := net.SplitHostPort(b.MonitorAddr().String())
	ownName := testenv.MustGet[string](t)(os.Hostname())
	for _, c := range []struct {
		host, path string
		isRefused  bool
	}{
		{"news.example:" + port, "/connz", true},
		{"NEWS.example.:" + port, "/", true},
		{"localhost.news.example:" + port, "/connz", true},
		{"news.example:" + port, "/healthz", false},
		{"news.example:" + port, "/metrics", false},
		{"proxy.example", "/connz", false},
		{"proxy.example:443", "/connz", false},
		{"localhost:" + port, "/connz", false},
		{"localhost.localdomain:" + port, "/connz", false},
		{"127.0.0.1:" + port, "/connz", false},
		{"[::1]:" + port, "/connz", false},
		{"host.docker.internal:" + port, "/connz", false},
		{ownName + ":" + port, "/connz", false},
	} {
		request := testenv.MustGet[*http.Request](t)(http.NewRequest(http.MethodGet, "http://"+b.MonitorAddr().String()+c.path, nil))
		request.Host, request.Close = c.host, true

		answer := testenv.MustGet[*http.Response](t)(http.DefaultClient.Do(request))

		testenv.Must(t, answer.Body.Close())
		if isRefused := answer.StatusCode == http.StatusForbidden; isRefused != c.isRefused {
			t.Errorf("%s%s: got the status %d", c.host, c.path, answer.StatusCode)
		}
	}
}
