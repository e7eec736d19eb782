package websocket_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
)

// nginx forwards a request as HTTP/1.0 unless it has proxy_http_version.
func TestUpgradeFromHTTP10(t *testing.T) {
	_, addr := start(t, broker.Config{}, websocket.Config{})
	conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", addr))
	defer conn.Close()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
	_, err := io.WriteString(conn, "GET / HTTP/1.0\r\nHost: shop.example\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"+
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n")
	testenv.Must(t, err)
	in := bufio.NewReader(conn)
	response, err := http.ReadResponse(in, nil)
	testenv.Must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("the status is %s", response.Status)
	}
	_, err = ws.ReadHeader(in)
	testenv.Must(t, err)
	line, err := in.ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "INFO ") {
		t.Errorf("the first frame is %q: %v", line, err)
	}
}
