//go:build slow

package conf

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	stock "github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
)

// testTimeout is the timeout for everything that must happen.
const testTimeout = testenv.Patience

// shapes are typical configuration files, and the logins of clients to try with each. DIR is replaced
// by a directory with certificates.
var shapes = []struct {
	name, text string
	clients    []string // fields of CONNECT, or @ and the name of a certificate
}{
	{"nothing", "", []string{``, `"user":"a","pass":"b"`}},
	{"development", `
# Client port of 4222 on all interfaces
port: 4222

# HTTP monitoring port
monitor_port: 8222
debug: false
logtime: true
`, []string{``}},
	{"json", `{
  "listen": "0.0.0.0:4222",
  "http": 8222,
  "max_payload": 1048576,
  "authorization": {"user": "app", "password": "app-secret"}
}`, []string{``, `"user":"app","pass":"app-secret"`, `"user":"app","pass":"x"`, `"user":"x","pass":"app-secret"`}},
	{"token", "authorization {\n  token: \"s3cr3t\"\n  timeout: 3\n}\n", []string{``, `"auth_token":"s3cr3t"`, `"auth_token":"x"`, `"user":"s3cr3t"`}},
	{"hashed token", "authorization: {token: $2a$04$Y2dAPnXZdjFDBtcV5TbhbOTKbnLT5aEgEdHZkdeJRUTRDe1Q0jCQm}", []string{``, `"auth_token":"x"`}},
	{"users with permissions", `
authorization {
  default_permissions = {
    publish = "SANDBOX.*"
    subscribe = ["PUBLIC.>", "_INBOX.>"]
  }
  ADMIN = {
    publish = ">"
    subscribe = ">"
  }
  CLERK = {
    publish = { allow: ["orders.*"], deny: ["orders.secret"] }
    subscribe = { allow: ["orders.>"], deny: "orders.secret" }
  }
  users = [
    {user: admin,   password: "admin pass", permissions: $ADMIN}
    {user: clerk,   password: clerk, permissions: $CLERK}
    {user: other,   password: other}
  ]
}`, []string{``, `"user":"admin","pass":"admin pass"`, `"user":"clerk","pass":"clerk"`, `"user":"other","pass":"other"`}},
	{"answers", `authorization { users: [
  {user: service, password: s, permissions: {subscribe: "orders.>", publish: {allow: ["orders.new"]}, allow_responses: {max: 5, expires: "1m"}}}
  {user: other, password: o, permissions: {subscribe: "orders.>", allow_responses: true}}
] }`, []string{`"user":"service","pass":"s"`, `"user":"other","pass":"o"`}},
	{"accounts", `
accounts: {
  SYS: { users: [ {user: sys, password: sys} ] },
  SHOP: {
    users: [
      {user: shop, password: shop}
      {nkey: UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4}
    ],
    limits: { max_payload: 100, max_subscriptions: 1, max_connections: -1 }
  }
}
system_account: SYS
no_auth_user: shop
`, []string{``, `"user":"sys","pass":"sys"`, `"user":"shop","pass":"shop"`, `"user":"shop","pass":"x"`}},
	{"an account without connections", `accounts { A { users: [ {user: a, password: a} ], limits { max_connections: 0 } } }`, []string{`"user":"a","pass":"a"`}},
	{"an account without payloads", `accounts { A { users: [ {user: a, password: a} ], limits { max_payload: 0 } } }`, []string{`"user":"a","pass":"a"`}},
	{"system account alone", `
port: 4222
accounts { $SYS { users = [ { user: "admin", pass: "admin" } ] } }
`, []string{``, `"user":"admin","pass":"admin"`, `"user":"admin","pass":"x"`, `"user":"x"`}},
	{"a user of the system account with the name that the broker uses for all others", `
accounts { $SYS { users = [ { user: "anybody", pass: "admin" } ] } }
`, []string{``, `"user":"anybody","pass":"admin"`, `"user":"anybody","pass":"x"`}},
	{"variables", `
PASS: "from above"
SIZE: 64KB
max_payload: $SIZE
authorization { user: $WHO, password: $PASS }
`, []string{``, `"user":"ann","pass":"from above"`}},
	{"limits", `
max_payload: 5; max_subscriptions: 1; max_sub_tokens: 2
max_connections: 64k
max_pending: 10MB, max_control_line: 1KB
ping_interval: "30s"
ping_max: 3
write_deadline: "2s"
lame_duck_duration: "40s"
lame_duck_grace_period: "5s"
server_name: n1
client_advertise: "nats.example.com:4222"
`, []string{``}},
	{"times as numbers", "ping_interval: 20\nwrite_deadline: 4\nno_header_support: true\nmax_subscriptions: 0\n", []string{``}},
	{"a user without a password", "authorization { users: [{user: a}] }", []string{``, `"user":"a"`, `"user":"a","pass":"x"`}},
	{"ways to come", `authorization { users: [
  {user: page, password: p, allowed_connection_types: [websocket]}
  {user: app, password: a, allowed_connection_types: ["STANDARD", "websocket"]}
] }`, []string{`"user":"page","pass":"p"`, `"user":"app","pass":"a"`}},
	{"TLS", `
tls {
  cert_file: "DIR/server.pem"
  key_file:  "DIR/server-key.pem"
  timeout: 5
}`, []string{``}},
	{"TLS with certificates of clients", `
tls: { cert_file: 'DIR/server.pem', key_file: 'DIR/server-key.pem', ca_file: 'DIR/ca.pem', verify: true, min_version: "1.3" }
`, []string{``, `@client`}},
	{"certificates say who", `
tls { cert_file: "DIR/server.pem", key_file: "DIR/server-key.pem", ca_file: "DIR/ca.pem", verify_and_map: true }
authorization { users [ {user: "client.example", permissions: {publish: "orders.>"}} ] }
`, []string{`@client`, `@other`}},
	{"TLS or not", `
allow_non_tls: true
tls { certs: [{cert_file: "DIR/server.pem", key_file: "DIR/server-key.pem"}], handshake_first: false
 cipher_suites: ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"], curve_preferences: ["CurveP256", "X25519"], connection_rate_limit: 100 }
`, []string{``}},
}

// TestShapes starts both brokers with the same files and connects the same clients. Both brokers must
// have the same limits and send the same lines.
func TestShapes(t *testing.T) {
	t.Setenv("WHO", "ann")
	dir, ca, clients := certificates(t)
	for n, shape := range shapes {
		t.Run(shape.name, func(t *testing.T) {
			path := filepath.Join(dir, fmt.Sprintf("%d.conf", n))
			if err := os.WriteFile(path, []byte(strings.ReplaceAll(shape.text, "DIR", dir)), 0o600); err != nil {
				t.Fatal(err)
			}
			ours, file := startVigil(t, path)
			theirs, options := startStock(t, path)
			if got, want := settingsOf(file), settingsOfStock(options); got != want {
				t.Errorf("read:\n got %s\nwant %s", got, want)
			}
			for _, client := range shape.clients {
				cfg := &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}
				show := client
				if name, ok := strings.CutPrefix(client, "@"); ok {
					cfg.Certificates, show = []tls.Certificate{clients[name]}, ""
				}
				got, want := visit(t, ours, show, cfg), visit(t, theirs, show, cfg)
				if got != want {
					t.Errorf("client %s:\n got %s\nwant %s", client, got, want)
				}
			}
		})
	}
}

// startVigil starts Vigil's broker with a configuration file, but on a free port of this machine.
func startVigil(t *testing.T, path string) (addr string, f *File) {
	t.Helper()
	f, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	cfg := f.Broker
	cfg.Host, cfg.Port, cfg.MonitorPort = "127.0.0.1", broker.RandomPort, 0
	cfg.AuthTimeout = testTimeout // a busy machine can miss the default
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return b.Addr().String(), f
}

// startStock starts nats-server in the same way.
func startStock(t *testing.T, path string) (addr string, read *stock.Options) {
	t.Helper()
	srv, read := runStock(t, path)
	return srv.Addr().String(), read
}

func runStock(t *testing.T, path string) (_ *stock.Server, read *stock.Options) {
	t.Helper()
	o, err := stock.ProcessConfigFile(path)
	if err != nil {
		t.Fatal(err)
	}
	read = o.Clone()
	o.Host, o.Port, o.HTTPPort, o.NoLog, o.NoSigs = "127.0.0.1", stock.RANDOM_PORT, 0, true, true
	o.AuthTimeout = testTimeout.Seconds()
	srv, err := stock.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(testTimeout) {
		t.Fatal("nats-server does not start")
	}
	return srv, read
}

// settingsOf returns the numbers and names of a configuration as one string.
func settingsOf(f *File) string {
	c := f.Broker
	host := c.Host
	if host == "0.0.0.0" {
		host = ""
	}
	return fmt.Sprint(host, c.Port, c.MonitorPort, c.Name, c.Advertise, c.MaxPayload, c.MaxPending, c.MaxControlLine,
		c.MaxSubscriptions, c.MaxSubTokens, c.PingInterval, c.PingMax, c.WriteDeadline, c.LameDuckDuration, c.LameDuckGrace,
		c.NoHeaders, c.AuthTimeout, f.Log.Debug, f.PidFile)
}

func settingsOfStock(o *stock.Options) string {
	host := o.Host
	if host == "0.0.0.0" {
		host = ""
	}
	return fmt.Sprint(host, o.Port, o.HTTPPort, o.ServerName, o.ClientAdvertise, o.MaxPayload, o.MaxPending, o.MaxControlLine,
		o.MaxSubs, o.MaxSubTokens, o.PingInterval, o.MaxPingsOut, o.WriteDeadline, o.LameDuckDuration, o.LameDuckGracePeriod,
		o.NoHeaderSupport, time.Duration(o.AuthTimeout*float64(time.Second)), o.Debug, o.PidFile)
}

// visit connects a client, which publishes and subscribes. It returns the lines that the client
// received, sorted.
func visit(t *testing.T, addr, show string, cfg *tls.Config) string {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	in := bufio.NewReader(conn)
	line, err := in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	var info map[string]any
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		t.Fatal(err)
	}
	lines := make(map[string]bool)
	for _, key := range []string{"auth_required", "tls_required", "tls_available", "tls_verify", "max_payload", "headers"} {
		if info[key] != nil {
			lines[fmt.Sprint(key, "=", info[key])] = true
		}
	}
	if info["tls_required"] == true {
		secure := tls.Client(conn, cfg)
		conn, in = secure, bufio.NewReader(secure)
	}
	if show != "" {
		show += ","
	}
	fmt.Fprintf(conn, "CONNECT {%s\"verbose\":false,\"pedantic\":false,\"protocol\":1}\r\n", show)
	if _, err := fmt.Fprint(conn, "SUB orders.new 1\r\nSUB orders.secret 2\r\nSUB a.b.c 3\r\n"+
		"PUB orders.new 2\r\nhi\r\nPUB orders.secret 2\r\nhi\r\nPUB SANDBOX.x 2\r\nhi\r\nPUB orders.new 6\r\nlonger\r\nPING\r\n"); err != nil {
		lines["closed"] = true
	}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			lines["closed"] = true
			break
		}
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "INFO ") {
			lines[line] = true
		}
		if line == "PONG" {
			break
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(lines)), "\n\t")
}
