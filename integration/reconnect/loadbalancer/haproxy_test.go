//go:build slow

package loadbalancer_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

const (
	firstPort = 5000
	readyPort = 4999 // HAProxy binds it last

	// closingChecks makes HAProxy close the connections of a server whose host is dead.
	closingChecks = "inter 500ms on-marked-down shutdown-sessions"

	// The idle timeouts exceed nats.go's ping interval. The low maxconn fits an ordinary user's limit of open files.
	commonSettings = `
global
	maxconn 200
	nbthread 1
defaults
	mode tcp
	balance roundrobin
	timeout connect 5s
	timeout client 10m
	timeout server 10m
`
)

// findHAProxy returns the path of the program, or skips the test. If VIGIL_REQUIRE_HAPROXY is set, as in CI, the test fails.
func findHAProxy(t *testing.T) string {
	for _, name := range []string{"haproxy", "/usr/sbin/haproxy"} { // an ordinary user's PATH lacks sbin
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	const reason = "haproxy is neither in the PATH nor in /usr/sbin; install the package haproxy"
	if os.Getenv("VIGIL_REQUIRE_HAPROXY") != "" {
		t.Fatal(reason)
	}
	t.Skip(reason)
	return ""
}

// haproxyConfig gives each client a port with its own round robin, so that the clients do not affect each other.
func haproxyConfig(servers cluster.Cluster) string {
	var b strings.Builder
	b.WriteString(commonSettings)
	for i, c := range clients {
		fmt.Fprintf(&b, "listen client%d\n\tbind :%d\n", i, firstPort+i)
		for k, s := range servers {
			fmt.Fprintf(&b, "\tserver nats%d %s check %s\n", k, s.Addr(), c.checks)
		}
	}
	fmt.Fprintf(&b, "frontend ready\n\tbind :%d\n", readyPort)
	return b.String()
}

// startHAProxy returns a URL for each of the clients. HAProxy gets its own host, because Vigil recognises a proxy on loopback.
func startHAProxy(t *testing.T, program string, servers cluster.Cluster) (urls []string, site *fault.Site) {
	site, err := fault.NewSite(fault.PacketsDropped)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, site.Close()) })
	host, err := site.Host()
	testenv.Must(t, err)
	addr := func(port int) string { return fmt.Sprintf("%s:%d", host.Addr(), port) }

	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	testenv.Must(t, os.WriteFile(file, []byte(haproxyConfig(servers)), 0o600))
	const script = `echo started; exec "$0" -db -f "$1"` // StartProcess waits for a line, and HAProxy prints none
	process, err := fault.StartProcess(t.Context(), fault.Command{Path: "/bin/sh", Args: []string{"-c", script, program, file}, Host: host})
	testenv.Must(t, err)
	t.Cleanup(process.Kill)
	testenv.Eventually(t, "the ports of HAProxy", func() bool {
		if err := process.Err(); err != nil {
			t.Fatalf("haproxy: %v: %s", err, process.LastWords())
		}
		c, err := net.Dial("tcp", addr(readyPort))
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	for i := range clients {
		urls = append(urls, "nats://"+addr(firstPort+i))
	}
	return urls, site
}
