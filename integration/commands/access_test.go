//go:build slow

package commands_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// The broker runs on a host of its own, without a login. Each port refuses this machine until the file has that
// port's line. The refusal, the log, -t and the doctor name the line.
func TestPortsServeOtherMachinesOnlyAtANamedAddress(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	ports := []struct {
		name, unnamed, named, advice string
		try                          func(t *testing.T, host string) error
		doctorArgs                   string // with %s for the host; "" if the doctor cannot use the port
	}{
		{"clients", "port: 4222", "port: 4222\nhost: 0.0.0.0", "host: 0.0.0.0 in the last line", tryClient("nats://%s:4222"), "--server=%s"},
		{
			"WebSocket", "websocket {port: 8080, no_tls: true}", "websocket {port: 8080, no_tls: true, host: 0.0.0.0}",
			"host: 0.0.0.0 in websocket", tryClient("ws://%s:8080"), "",
		},
		{"leaf nodes", "leafnodes {port: 7422}", "leafnodes {port: 7422, host: 0.0.0.0}", "host: 0.0.0.0 in leafnodes", tryLeafNode, ""},
		{"monitoring", "http_port: 8222", `http: "0.0.0.0:8222"`, `http: "0.0.0.0:8222"`, tryMonitoring, "--monitor=http://%s:8222"},
	}
	for _, open := range ports {
		t.Run(open.name, func(t *testing.T) {
			text := ""
			for _, p := range ports {
				if p.name != open.name {
					text += p.unnamed + "\n"
				}
			}
			file := filepath.Join(t.TempDir(), "nats.conf")
			testenv.Must(t, os.WriteFile(file, []byte(text+open.named), 0o600))
			check := rig.StartProgram(t, nil, "vigil", "broker", "-t", "-c", file)
			if status := check.Status(t); status != 0 {
				t.Fatalf("-t has the status %d", status)
			}
			host, log := startBrokerOnOtherHost(t, file)

			for _, p := range ports {
				err := p.try(t, host)
				reports := map[string]string{"the refusal": fmt.Sprint(err), "the log": log, "-t": check.Err.String()}
				isOpen := p.name == open.name
				if (err == nil) != isOpen {
					t.Errorf("%s: got %v, want to be served: %v", p.name, err, isOpen)
				}
				if !isOpen && p.doctorArgs != "" {
					doctor := rig.StartProgram(t, nil, "vigil", "doctor", "numbers", fmt.Sprintf(p.doctorArgs, host))
					doctor.Status(t)
					reports["the doctor"] = doctor.Out.String() + doctor.Err.String()
				}
				for source, report := range reports {
					if strings.Contains(report, p.advice) == isOpen {
						t.Errorf("%s must contain %q: %v; got %s", source, p.advice, !isOpen, report)
					}
				}
			}
			for _, path := range []string{"/healthz", "/metrics"} {
				testenv.Must(t, getMonitoring(t, host, path))
			}
		})
	}
}

// startBrokerOnOtherHost returns the broker's IP address, and the log of its start.
func startBrokerOnOtherHost(t *testing.T, file string) (host, log string) {
	site := testenv.MustGet[*fault.Site](t)(fault.NewSite(fault.PacketsDropped))
	t.Cleanup(func() { testenv.Must(t, site.Close()) })
	stderr := new(rig.Transcript)
	_, err := site.Start(t.Context(), fault.Command{Path: commands.Path(t, "vigil"), Args: []string{"broker", "-c", file}, Stderr: stderr})
	testenv.Must(t, err)
	stderr.AwaitLine(t, 0, "Server is ready")
	host, _, err = net.SplitHostPort(site.Addr())
	testenv.Must(t, err)
	return host, stderr.String()
}

func tryClient(urlFormat string) func(*testing.T, string) error {
	return func(_ *testing.T, host string) error {
		nc, err := nats.Connect(fmt.Sprintf(urlFormat, host), nats.Timeout(testenv.Patience))
		if err == nil {
			nc.Close()
		}
		return err
	}
}

func tryLeafNode(t *testing.T, host string) error {
	conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", net.JoinHostPort(host, "7422")))
	defer conn.Close()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
	testenv.MustGet[int](t)(io.WriteString(conn, `CONNECT {"name":"leaf","server_id":"LEAF","headers":true}`+"\r\nPING\r\n"))
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		switch line := lines.Text(); {
		case line == "PONG":
			return nil
		case strings.HasPrefix(line, "-ERR"):
			return fmt.Errorf("refused: %s", line)
		}
	}
	return fmt.Errorf("no answer: %v", lines.Err())
}

func tryMonitoring(t *testing.T, host string) error { return getMonitoring(t, host, "/connz") }

func getMonitoring(t *testing.T, host, path string) error {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testenv.Patience}
	response := testenv.MustGet[*http.Response](t)(client.Get("http://" + net.JoinHostPort(host, "8222") + path))
	defer response.Body.Close()
	body := testenv.MustGet[[]byte](t)(io.ReadAll(response.Body))
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return nil
}
