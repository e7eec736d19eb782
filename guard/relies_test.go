package guard_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// wire is a program's own dialer. Its connections count the data that nats.go writes.
type wire struct {
	wrote  atomic.Int64 // bytes
	pings  atomic.Int64
	logins atomic.Int64          // deadlines that were lifted
	fails  atomic.Pointer[error] // what reading returns from now on
	last   atomic.Pointer[wired]
}

type wired struct {
	net.Conn
	wire *wire
}

func (w *wire) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &wired{nc, w}
	w.last.Store(c)
	return c, nil
}

func (c *wired) Write(b []byte) (int, error) {
	c.wire.wrote.Add(int64(len(b)))
	c.wire.pings.Add(int64(bytes.Count(b, []byte("PING\r\n"))))
	return c.Conn.Write(b)
}

func (c *wired) SetDeadline(t time.Time) error {
	if t.IsZero() {
		c.wire.logins.Add(1)
	}
	return c.Conn.SetDeadline(t)
}

func (c *wired) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if e := c.wire.fails.Load(); err != nil && e != nil {
		return n, *e
	}
	return n, err
}

// asked is a context that records the number of written PINGs when Done is called.
type asked struct {
	context.Context
	wire  *wire
	pings atomic.Int64
}

func (a *asked) Done() <-chan struct{} {
	a.pings.Store(a.wire.pings.Load())
	return a.Context.Done()
}

// The guard relies on some undocumented behaviour of nats.go. This test checks it without the guard. If a release
// changes it, the message names the part of the guard to check.
func TestReliesOnNATSGo(t *testing.T) {
	b := startBroker(t)
	w := &wire{}
	told, logins := make(chan error, 9), atomic.Int64{}
	nc, err := natsConnect(b.URL(), nats.SetCustomDialer(w), nats.MaxReconnects(-1), nats.ReconnectWait(time.Hour),
		func(o *nats.Options) error {
			o.UserJWT = func() (string, error) { logins.Add(1); return "", nil }
			return nil
		},
		nats.CustomReconnectDelay(func(int) time.Duration { return 0 }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { told <- err }))
	if err != nil {
		t.Fatalf("nats.go %s: an empty JWT from UserJWT makes the login fail: look at hookLogin in hooks.go: %v", nats.Version, err)
	}
	defer nc.Close()
	if n := w.logins.Load(); n != 1 {
		t.Errorf("nats.go %s: the deadline was lifted %d times when it had logged in once: look at SetDeadline in transport/login.go", nats.Version, n)
	}
	connected := nc.StatusChanged(nats.CONNECTED)

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	before := w.pings.Load()
	question := &asked{Context: ctx, wire: w}
	if err := nc.FlushWithContext(question); err != nil {
		t.Fatal(err)
	}
	if question.pings.Load() != before+1 {
		t.Errorf("nats.go %s: FlushWithContext asks its context for Done before the PING is written: look at pingContext in transport/ping.go", nats.Version)
	}

	cause := errors.New("the guard's cause")
	w.fails.Store(&cause)
	w.last.Load().Close()
	testenv.Await(t, "CONNECTED after a closed socket (look at follow in guard.go)", connected)
	if err := <-told; !errors.Is(err, cause) {
		t.Errorf("nats.go %s: DisconnectErrHandler gets %v, not what the transport said: look at endOnError in transport/close.go", nats.Version, err)
	}
	if n := logins.Load(); n != 2 {
		t.Errorf("nats.go %s: UserJWT was called %d times for 2 logins: look at hookLogin in hooks.go", nats.Version, n)
	}
	if nc.Opts.CustomDialer != w {
		t.Errorf("nats.go %s: Conn.Opts no longer has the dialer: look at guardOf in guard.go", nats.Version)
	}
}

// The guard works with the oldest release of nats.go that it supports, and the two newest.
// The test gets them from the module proxy.
func TestNATSGoVersions(t *testing.T) {
	testenv.NeedLong(t)
	releases := natsReleases(t)
	for _, version := range append([]string{"v1.49.0"}, releases[len(releases)-2:]...) {
		t.Run(version, func(t *testing.T) {
			if version == "v"+nats.Version {
				t.Skip("SKIP: all other tests run with this one")
			}
			mod := replaceNATS(t, natsModule+"@"+version)
			out, err := runGo(t, "test", "-tags=slow", "-count=1", "-mod=mod", "-modfile="+mod, "-skip=^TestNATSGoVersions$", "./guard/...", "./integration/noloss/twoservers")
			if err != nil {
				t.Errorf("with nats.go %s: %v:\n%s", version, err, out)
			}
			t.Log(strings.TrimSpace(out))
		})
	}
}

// A release that failed the check would lose the protection of Subscribe.
func TestCheckAcceptsEachRelease(t *testing.T) {
	testenv.NeedLong(t)
	releases := natsReleases(t)
	oldest := slices.Index(releases, "v1.49.0")
	if oldest < 0 {
		t.Fatalf("releases of nats.go: %v", releases)
	}
	for _, version := range releases[oldest:] {
		t.Run(version, func(t *testing.T) {
			mod := replaceNATS(t, natsModule+"@"+version)
			out, err := runGo(t, "test", "-tags=slow", "-count=1", "-mod=mod", "-modfile="+mod, "./guard/internal/natsprivate")
			if err != nil {
				t.Errorf("with nats.go %s: %v:\n%s", version, err, out)
			}
		})
	}
}

// natsReleases returns the releases of nats.go, the oldest first.
func natsReleases(t *testing.T) []string {
	out, err := runGo(t, "list", "-m", "-versions", natsModule)
	if err != nil {
		t.Fatalf("no list of nats.go's releases: %s", out)
	}
	releases := slices.DeleteFunc(strings.Fields(out)[1:], func(v string) bool { return strings.Contains(v, "-") })
	if len(releases) < 2 {
		t.Fatalf("releases of nats.go: %s", out)
	}
	return releases
}
