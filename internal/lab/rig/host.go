package rig

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// OnLoopback is for a broker on a loopback address. It can be killed, frozen and started again, but it cannot vanish.
const OnLoopback fault.Mode = "loopback"

// Host is a broker process and its location.
type Host struct {
	// Fixed after construction.
	Broker string
	Mode   fault.Mode
	Site   *fault.Site // nil on loopback

	env      []string     // more environment variables for the process, such as FeedEnv
	security lab.Security // "" unless the broker requires TLS and a login

	Proc *fault.Process
	Addr string // host:port that clients dial

	mu   sync.Mutex
	logs []*EventLog // guarded by mu; those of its clients
}

// AddLog registers the event log of a client.
func (h *Host) AddLog(d *EventLog) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logs = append(h.logs, d)
}

// BeginFault makes the event logs of the clients ignore earlier events.
func (h *Host) BeginFault() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.logs {
		d.beginFault()
	}
}

// Kill kills the broker's process. Its kernel closes the connections.
func (h *Host) Kill() {
	h.BeginFault()
	h.Proc.Kill()
}

// NewHost starts the named broker. It ends with the test.
func NewHost(t *testing.T, mode fault.Mode, broker string) *Host {
	t.Helper()
	return NewHostWith(t, mode, broker)
}

// NewFeedingHost is like NewHost, but the broker's process also publishes numbers to a subject.
func NewFeedingHost(t *testing.T, mode fault.Mode, broker, subject string) *Host {
	t.Helper()
	return NewHostWith(t, mode, broker, FeedEnv+"="+subject)
}

// NewSecuredHost is like NewHost, but the broker requires TLS and a login. It also returns the clients' TLS configuration.
func NewSecuredHost(t *testing.T, mode fault.Mode, broker string) (*Host, *tls.Config) {
	t.Helper()
	security, err := lab.NewSecurity(t.TempDir())
	testenv.Must(t, err)
	trust, err := security.ClientTLS()
	testenv.Must(t, err)
	h := NewHostWith(t, mode, broker, security.Env()...)
	h.security = security
	return h, trust
}

// NewHostWith is like NewHost, with more environment variables for the broker's process.
func NewHostWith(t *testing.T, mode fault.Mode, broker string, env ...string) *Host {
	t.Helper()
	h := &Host{Broker: broker, Mode: mode, env: env}
	if mode == fault.PacketsDropped {
		NeedPackets(t)
	}
	if mode == OnLoopback {
		h.Addr = fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
	} else {
		site, err := fault.NewSite(mode)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		h.Site, h.Addr = site, site.Addr()
	}
	h.Start(t)
	return h
}

// Start starts the broker, the next times at the same address.
func (h *Host) Start(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	c := BrokerCommand(h.Broker)
	c.Env = append(c.Env, h.env...)
	var err error
	if h.Site != nil {
		h.Proc, err = h.Site.Start(ctx, c)
		testenv.Must(t, err)
		return
	}
	for k, arg := range c.Args {
		c.Args[k] = strings.ReplaceAll(arg, fault.AddrPlaceholder, h.Addr)
	}
	h.Proc, err = fault.StartProcess(ctx, c)
	testenv.Must(t, err)
	t.Cleanup(h.Proc.Kill)
}

// URL returns the URL for clients.
func (h *Host) URL() string { return h.security.URL(h.Addr) }

// Vanish makes the host unreachable, without a FIN. From its return on, no packet passes.
func (h *Host) Vanish(t *testing.T) (at time.Time) {
	t.Helper()
	h.BeginFault()
	testenv.Must(t, h.Site.Vanish())
	return time.Now()
}

// ComeBack makes the host reachable again, with a new broker on it.
func (h *Host) ComeBack(t *testing.T) {
	t.Helper()
	testenv.Must(t, h.Site.Restore())
	h.Start(t)
}

// Each runs f as parallel subtests, for both brokers in every mode.
func Each(t *testing.T, modes []fault.Mode, f func(t *testing.T, mode fault.Mode, broker string)) {
	for _, mode := range modes {
		for _, broker := range lab.Brokers() {
			t.Run(string(mode)+"/"+broker, func(t *testing.T) {
				t.Parallel()
				f(t, mode, broker)
			})
		}
	}
}

// BothModes are the two ways in which a host can vanish.
var BothModes = []fault.Mode{fault.PacketsDropped, fault.Proxied}

// Freeze stops the broker's process, if the platform supports that.
func Freeze(t *testing.T, h *Host) {
	t.Helper()
	h.BeginFault()
	if err := h.Proc.Freeze(); errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("UNSUPPORTED: %v", err)
	} else {
		testenv.Must(t, err)
	}
}

// StoreEnv makes the broker store streams in this directory.
const StoreEnv = "VIGIL_INTEGRATION_STORE"

// NewStore returns the host of a nats-server with a stream for the lab's subject.
func NewStore(t *testing.T, mode fault.Mode) *Host {
	t.Helper()
	h := NewHostWith(t, mode, lab.NATSServer, StoreEnv+"="+t.TempDir())
	testenv.Must(t, lab.AddStream(h.URL()))
	return h
}
