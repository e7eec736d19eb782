package publisher_test

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/publisher"
)

func TestDefaultNameIsTheProgram(t *testing.T) {
	t.Parallel()
	const ordinaryServer, testKit = `"go1.26"`, `"vigil-test-kit:1:0 go1.26"`
	for _, tc := range []struct{ name, goVersion, want string }{
		{"", ordinaryServer, filepath.Base(os.Args[0])},
		{"billing", ordinaryServer, "billing"},
		{"", testKit, ""},
	} {
		if got := nameInConnect(t, tc.name, `{"max_payload":1024,"go":`+tc.goVersion+`}`); got != tc.want {
			t.Errorf("%+v: the server gets the name %q", tc, got)
		}
	}
}

// nameInConnect returns the name that a publisher with this Config.Name sends to a server with this INFO.
func nameInConnect(t *testing.T, name, info string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer listener.Close()
	pub, err := publisher.Connect(t.Context(), listener.Addr().String(), publisher.Config{Name: name, NoWait: true})
	testenv.Must(t, err)
	defer pub.Close()
	conn, err := listener.Accept()
	testenv.Must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "INFO "+info+"\r\n")
	testenv.Must(t, err)
	line, err := bufio.NewReader(conn).ReadString('\n')
	testenv.Must(t, err)
	var connect struct{ Name string }
	testenv.Must(t, json.Unmarshal([]byte(strings.TrimPrefix(line, "CONNECT ")), &connect))
	return connect.Name
}
