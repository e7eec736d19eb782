package search

import (
	"net"
	"testing"
	"time"
)

func TestPatienceWithTheNameServer(t *testing.T) {
	known := []string{"192.0.2.1:4222"}
	for name, tc := range map[string]struct {
		last      dnsResult
		isInHurry bool
		want      time.Duration
	}{
		"the name may have moved":       {dnsResult{addresses: known}, false, dnsWait},
		"the name was missing a moment": {dnsResult{addresses: known, err: &net.DNSError{IsNotFound: true}}, false, dnsWait},
		"the name server was down":      {dnsResult{addresses: known, err: &net.DNSError{IsTimeout: true}}, false, shortDNSWait},
		"a server is silent":            {dnsResult{addresses: known}, true, shortDNSWait},
		"no address is known":           {dnsResult{}, true, ParallelDelay},
	} {
		if got := tc.last.patience(tc.isInHurry); got != tc.want {
			t.Errorf("%s: the wait is %v, want %v", name, got, tc.want)
		}
	}
}
