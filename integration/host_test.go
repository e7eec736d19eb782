package integration_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

// onLoopback is for a broker on a loopback address. It can be killed, frozen and started again, but it cannot vanish.
const onLoopback fault.Mode = "loopback"

// host is a broker process and its location.
type host struct {
	// Fixed after construction.
	broker string
	mode   fault.Mode
	site   *fault.Site // nil on loopback

	env      []string     // more environment variables for the process, such as feedEnv
	security lab.Security // "" unless the broker requires TLS and a login

	proc *fault.Process
	addr string // host:port that clients dial

	mu   sync.Mutex
	logs []*eventLog // guarded by mu; those of its clients
}

// addLog registers the event log of a client.
func (h *host) addLog(d *eventLog) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logs = append(h.logs, d)
}

// beginFault makes the event logs of the clients ignore earlier events.
func (h *host) beginFault() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.logs {
		d.beginFault()
	}
}

// kill kills the broker's process. Its kernel closes the connections.
func (h *host) kill() {
	h.beginFault()
	h.proc.Kill()
}

// newHost starts the named broker. It ends with the test.
func newHost(t *testing.T, mode fault.Mode, broker string) *host {
	t.Helper()
	return newHostWith(t, mode, broker)
}

// newFeedingHost is like newHost, but the broker's process also publishes numbers to a subject.
func newFeedingHost(t *testing.T, mode fault.Mode, broker, subject string) *host {
	t.Helper()
	return newHostWith(t, mode, broker, feedEnv+"="+subject)
}

// newSecuredHost is like newHost, but the broker requires TLS and a login. It also returns the clients' TLS configuration.
func newSecuredHost(t *testing.T, mode fault.Mode, broker string) (*host, *tls.Config) {
	t.Helper()
	security, err := lab.NewSecurity(t.TempDir())
	testenv.Must(t, err)
	trust, err := security.ClientTLS()
	testenv.Must(t, err)
	h := newHostWith(t, mode, broker, security.Env()...)
	h.security = security
	return h, trust
}

// newHostWith is like newHost, with more environment variables for the broker's process.
func newHostWith(t *testing.T, mode fault.Mode, broker string, env ...string) *host {
	t.Helper()
	h := &host{broker: broker, mode: mode, env: env}
	if mode == fault.PacketsDropped {
		needPackets(t)
	}
	if mode == onLoopback {
		h.addr = fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
	} else {
		site, err := fault.NewSite(mode)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		h.site, h.addr = site, site.Addr()
	}
	h.start(t)
	return h
}

// start starts the broker, the next times at the same address.
func (h *host) start(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := brokerCommand(h.broker)
	c.Env = append(c.Env, h.env...)
	var err error
	if h.site != nil {
		h.proc, err = h.site.Start(ctx, c)
		testenv.Must(t, err)
		return
	}
	for k, arg := range c.Args {
		c.Args[k] = strings.ReplaceAll(arg, fault.AddrPlaceholder, h.addr)
	}
	h.proc, err = fault.StartProcess(ctx, c)
	testenv.Must(t, err)
	t.Cleanup(h.proc.Kill)
}

// url returns the URL for clients.
func (h *host) url() string { return h.security.URL(h.addr) }

// vanish makes the host unreachable, without a FIN. From its return on, no packet passes.
func (h *host) vanish(t *testing.T) (at time.Time) {
	t.Helper()
	h.beginFault()
	testenv.Must(t, h.site.Vanish())
	return time.Now()
}

// comeBack makes the host reachable again, with a new broker on it.
func (h *host) comeBack(t *testing.T) {
	t.Helper()
	testenv.Must(t, h.site.Restore())
	h.start(t)
}

// each runs f as parallel subtests, for both brokers in every mode.
func each(t *testing.T, modes []fault.Mode, f func(t *testing.T, mode fault.Mode, broker string)) {
	for _, mode := range modes {
		for _, broker := range lab.Brokers() {
			t.Run(string(mode)+"/"+broker, func(t *testing.T) {
				t.Parallel()
				f(t, mode, broker)
			})
		}
	}
}

// bothModes are the two ways in which a host can vanish.
var bothModes = []fault.Mode{fault.PacketsDropped, fault.Proxied}
