package liveness

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/connection"
)

type connFrom struct {
	net.Conn
	ip string
}

func (c connFrom) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.ip)} }

func TestIsOrphaned(t *testing.T) {
	const a, b = "192.0.2.1", "2001:db8::1"
	var present []string // nil if the system refuses the call
	calls := 0
	machineAddresses = addressCache{list: func() (all []net.Addr, err error) {
		calls++
		if present == nil {
			return nil, errors.ErrUnsupported
		}
		for _, ip := range present {
			all = append(all, &net.IPNet{IP: net.ParseIP(ip)})
		}
		return all, nil
	}}
	defer func() { machineAddresses = addressCache{list: net.InterfaceAddrs} }()
	now := time.Unix(1e9, 0)
	for _, tc := range []struct {
		name, latest string
		present      []string
		want         bool
		calls        int
	}{
		{"another network", b, []string{b}, true, 1},
		{"the address has returned", b, []string{a, b}, false, 1},
		{"a dialer with its own network stack", b, []string{"127.0.0.1"}, false, 1},
		{"the call is refused", b, nil, false, 1},
		{"the same address", a, []string{b}, false, 0},
	} {
		present, calls, now = tc.present, 0, now.Add(maxAddressAge)
		for i := range time.Duration(3) {
			var log DialLog
			log.RecordLocalAddress(connFrom{ip: tc.latest})
			if got := log.IsOrphaned(connFrom{ip: a}, now.Add(i*PollInterval)); got != tc.want {
				t.Errorf("%s: %v", tc.name, got)
			}
			e := connection.Event{Kind: connection.EventResumed}
			Outage{AddressErr: log.AddressErr()}.Describe(&e)
			isRefused := tc.present == nil
			if strings.Contains(e.String(), errors.ErrUnsupported.Error()) != isRefused {
				t.Errorf("%s: the event is %q", tc.name, e)
			}
		}
		if calls != tc.calls {
			t.Errorf("%s: %d system calls, want %d", tc.name, calls, tc.calls)
		}
	}
}
