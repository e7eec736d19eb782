package natstest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
)

// production is the configuration of a production server. Its ports may be in use on this machine, and
// a test must not join its cluster.
const production = `
listen: 0.0.0.0:4222
http: 8222
pid_file: "/nonexistent/nats.pid"
max_payload: 2048
jetstream { store_dir: "/nonexistent/jetstream" }
cluster { name: prod, listen: 0.0.0.0:6222, routes: ["REFUSING"] }
leafnodes { remotes: [{ url: "REFUSING" }] }
tls { cert_file: "CERT", key_file: "KEY", verify: true }
authorization {
  users: [
    { user: ann, password: secret, permissions: { publish: "orders.>", subscribe: [">"] } }
    { user: bob, password: secret }
  ]
}
`

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A test can use the configuration file of production. It reaches nothing outside of the test, and can
// be changed while clients are connected.
func TestFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("nats.example.com"))
	conf := strings.NewReplacer("CERT", cert, "KEY", key, "REFUSING", testenv.RefusingURL(t)).Replace(production)
	write(t, file, conf)
	b := natstest.Start(t, natstest.Config{File: file, Config: brokertest.Config{User: "bob", Password: "secret"}})
	s := natstest.Server(t, b)
	if s.ClusterAddr() != nil || s.MonitorAddr() != nil || s.NumLeafNodes() != 0 || !s.JetStreamEnabled() {
		t.Errorf("cluster %v, monitor %v, leaf nodes %d, JetStream %t", s.ClusterAddr(), s.MonitorAddr(), s.NumLeafNodes(), s.JetStreamEnabled())
	}
	refused := make(chan error, 16)
	closed := make(chan string, 16)
	join := func(user string) *nats.Conn {
		nc, err := natsserver.Connect(b.URL(), nats.Name(user), nats.UserInfo(user, "secret"), nats.NoReconnect(),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }),
			nats.ClosedHandler(func(*nats.Conn) { closed <- user }))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nc
	}
	ann, bob := join("ann"), join("bob")
	if ann.MaxPayload() != 2048 {
		t.Errorf("the payload is limited to %d bytes", ann.MaxPayload())
	}
	if err := ann.Publish("prices", nil); err != nil {
		t.Fatal(err)
	}
	if err := <-refused; !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("published to a subject that is not allowed: %v", err)
	}

	write(t, file, strings.ReplaceAll(conf, "user: ann", "user: eve"))
	natstest.Reload(t, b, func(o *server.Options) { o.MaxPayload = 4096 })
	if user := <-closed; user != "ann" {
		t.Errorf("the connection of %s was closed; want only ann's", user)
	}
	b.Publish(t, "prices", nil) // as bob
	if err := bob.FlushTimeout(testenv.Patience); err != nil {
		t.Errorf("bob's connection was closed: %v", err)
	}
	b.Restart(t)
	if got := join("eve").MaxPayload(); got != 4096 {
		t.Errorf("after the restart the payload is limited to %d bytes", got)
	}
	if natstest.Server(t, b) == s {
		t.Error("the server is still the old one after the restart")
	}
}

// failing is a testing.TB that records an error and does not fail the test.
type failing struct {
	testing.TB
	text string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.text = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// An invalid file fails the test with the error of nats-server.
func TestWrongFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "nats.conf")
	write(t, file, "max_payload: many")
	r := &failing{TB: t}
	done := make(chan struct{})
	go func() { // ends when Start fails
		defer close(done)
		natstest.Start(r, natstest.Config{File: file})
	}()
	if <-done; !strings.Contains(r.text, "Config.File: "+file+":1:") {
		t.Errorf("got %q", r.text)
	}
}
