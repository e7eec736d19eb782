package guard_test

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
)

// After a mistake with the options, nats.Connect returns an error with the remedy.
func TestMisuse(t *testing.T) {
	b := startBroker(t)
	for name, tc := range map[string]struct {
		options []nats.Option
		want    string
	}{
		"two guards": {[]nats.Option{guard.Option(guard.Config{}), guard.Option(guard.Config{})}, "one is enough"},
		"a dialer after it": {[]nats.Option{guard.Option(guard.Config{}), nats.SetCustomDialer(blind{})},
			"SetCustomDialer or nats.InProcessServer after guard.Option"},
		"a server in process after it": {[]nats.Option{guard.Option(guard.Config{}), nats.InProcessServer(b)},
			"InProcessServer after guard.Option"},
		"a handler after it": {[]nats.Option{guard.Option(guard.Config{}), nats.ConnectHandler(func(*nats.Conn) {})},
			"nats.ConnectHandler after guard.Option"},
		"an NKey after it": {[]nats.Option{guard.Option(guard.Config{}), nats.Nkey("U", func([]byte) ([]byte, error) { return nil, nil })},
			"nats.Nkey comes after guard.Option"},
		"its PINGs after it":      {[]nats.Option{guard.Option(guard.Config{}), nats.PingInterval(time.Second)}, "nats.PingInterval after guard.Option"},
		"an impossible heartbeat": {[]nats.Option{guard.Option(guard.Config{Heartbeat: heartbeat.Within(time.Millisecond)})}, "guard: heartbeat: config: Idle"},
	} {
		nc, err := natsConnect(b.URL(), tc.options...)
		if err == nil {
			nc.Close()
			t.Errorf("%s: no error", name)
		} else if !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A later option for the login replaces the callback with which the guard detects another dialer during Connect. Then
// nats.ErrorHandler gets the error, and the health check shows a connection without a guard.
func TestMisuseAfterLogin(t *testing.T) {
	b := startBroker(t)
	told := make(chan error, 9)
	nc, err := natsConnect(b.URL(), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { told <- err }),
		guard.Option(guard.Config{}), nats.SetCustomDialer(blind{}),
		nats.UserJWT(func() (string, error) { return "", nil }, func([]byte) ([]byte, error) { return nil, nil }))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if err := <-told; !strings.Contains(err.Error(), "SetCustomDialer or nats.InProcessServer after guard.Option") {
		t.Error(err)
	}
	if _, deaf := guard.Status(nc).Deaf(); !deaf {
		t.Error("the health check sees nothing")
	}
}

// A password or a token after guard.Option reaches the server.
func TestLoginAfterTheGuard(t *testing.T) {
	withUser, withToken := server.Options{Username: "ann", Password: "secret"}, server.Options{Authorization: "secret"}
	for _, tc := range []struct {
		server *server.Options
		logins []nats.Option
	}{
		{&withUser, []nats.Option{nats.UserInfo("ann", "secret"), nats.UserInfoHandler(func() (string, string) { return "ann", "secret" })}},
		{&withToken, []nats.Option{nats.Token("secret"), nats.TokenHandler(func() string { return "secret" })}},
	} {
		tc.server.DontListen = true
		s := startServer(t, *tc.server)
		for _, login := range tc.logins {
			r := newRecord(t)
			nc := testenv.MustGet[*nats.Conn](t)(natsConnect("", nats.InProcessServer(s), guard.Option(guard.Config{OnEvent: r.Add, Heartbeat: never}), login))
			r.await(connection.EventConnected, 1)
			nc.Close()
			r.await(connection.EventClosed, 1)
		}
	}
}

// pausing is a heartbeat that stops the guard when it begins to watch a connection.
type pausing struct {
	heartbeat.Method
	begun, goOn chan struct{}
}

// Bound is first called when the guard begins to watch a connection.
func (p pausing) Bound() time.Duration {
	select {
	case p.begun <- struct{}{}:
	default:
	}
	<-p.goOn
	return p.Method.Bound()
}

// If nats.Options with a guard connect twice, the second Connect returns an error. The first connection is not
// affected.
func TestOptionsConnectTwice(t *testing.T) {
	b := startBroker(t)
	p := pausing{never, make(chan struct{}, 1), make(chan struct{})}
	r := newRecord(t)
	options := nats.GetDefaultOptions()
	options.Url, options.Timeout = b.URL(), patience
	if err := guard.Option(guard.Config{OnEvent: r.Add, Heartbeat: p})(&options); err != nil {
		t.Fatal(err)
	}
	first, err := options.Connect()
	if err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"at once", "when the guard begins", "when the first is connected", "when the first is closed"} {
		if when == "when the guard begins" {
			<-p.begun
		}
		if second, err := options.Connect(); err == nil || !strings.Contains(err.Error(), "make new ones") {
			t.Errorf("%s: %v", when, err)
			if err == nil {
				second.Close()
			}
		}
		switch when {
		case "at once":
			continue
		case "when the guard begins":
			close(p.goOn)
		}
		r.await(connection.EventConnected, 1)
		if when == "when the first is connected" {
			if first.Close(); r.count(connection.EventLost) > 0 {
				t.Errorf("the first connection was lost:\n%v", r)
			}
			r.await(connection.EventClosed, 1)
		}
	}
}

// An attempt to connect may take as long as the options allow. It is shorter only after a loss, if there are other
// servers to try.
func TestTimeoutOfTheFirstDial(t *testing.T) {
	b := startBroker(t)
	var given time.Duration
	nc, err := natsConnect(b.URL(), nats.Dialer(&net.Dialer{Timeout: time.Hour, ControlContext: func(ctx context.Context, _, _ string, _ syscall.RawConn) error {
		over, _ := ctx.Deadline()
		given = time.Until(over)
		return nil
	}}), guard.Option(guard.Config{}))
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
	if given < 50*time.Minute {
		t.Errorf("the first dial may take %v, and the options say an hour", given)
	}
}

// Options before guard.Option keep their effect.
func TestOptionsBeforeTheGuard(t *testing.T) {
	b := startBroker(t)
	told, dialled := make(chan struct{}), make(chan struct{}, 9)
	nc, r := connect(t, b.URL(),
		nats.ConnectHandler(func(*nats.Conn) { close(told) }),
		nats.SetCustomDialer(blind{dialled}),
		nats.PingInterval(time.Second),
	)
	<-told
	<-dialled
	if e := r.await(connection.EventConnected, 1); e.Server != b.URL() {
		t.Errorf("connected to %q", e.Server)
	}
	if nc.Opts.PingInterval != nats.DefaultPingInterval {
		t.Errorf("nats.go also sends a PING every %v", nc.Opts.PingInterval)
	}
}

// With nats.RetryOnFailedConnect, nats.Connect returns no error. Then an event has it.
func TestMisuseIsReported(t *testing.T) {
	b := startBroker(t)
	r := newRecord(t)
	nc, err := natsConnect(b.URL(), nats.RetryOnFailedConnect(true), guard.Option(guard.Config{OnEvent: r.Add}),
		nats.ConnectHandler(func(*nats.Conn) {}))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if e := r.await(connection.EventRetrying, 1); e.Err == nil || !strings.Contains(e.Err.Error(), "nats.ConnectHandler after guard.Option") {
		t.Error(e)
	}
}

// With nats.RetryOnFailedConnect the server may start later.
func TestServerComesLater(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b, dialer := startInMemory(t)
		b.Kill(t)
		_, r := connect(t, b.URL(), dialer, nats.RetryOnFailedConnect(true), nats.ReconnectWait(10*time.Millisecond))
		r.await(connection.EventRetrying, 1)
		b.Restart(t)
		r.await(connection.EventConnected, 1)
		vanish(t, b.Broker, r)
	})
}
