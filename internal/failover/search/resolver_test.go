package search

import (
	"context"
	"io"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const serverName = "nats.test:1"

// dnsTest is a Resolver with a name server in memory.
type dnsTest struct {
	Resolver
	t       *testing.T
	queries atomic.Int32 // in progress

	answersMu sync.Mutex
	answers   answers
}

// answers has the addresses for each kind of query. With "", the name does not exist. Other kinds get no answer.
type answers map[string]string

func withDNS(t *testing.T, first answers, test func(t *testing.T, d *dnsTest)) {
	synctest.Test(t, func(t *testing.T) {
		d := &dnsTest{t: t, answers: first}
		d.NameServer = d
		defer d.Close()
		test(t, d)
	})
}

func (d *dnsTest) LookupNetIP(ctx context.Context, kind, _ string) (ips []netip.Addr, err error) {
	d.queries.Add(1)
	defer d.queries.Add(-1)
	d.answersMu.Lock()
	list, ok := d.answers[kind]
	d.answersMu.Unlock()
	if !ok {
		<-ctx.Done()
		time.Sleep(time.Millisecond) // a caller that does not wait for the query returns first
		return nil, ctx.Err()
	}
	if list == "" {
		return nil, &net.DNSError{IsNotFound: true}
	}
	for ip := range strings.FieldsSeq(list) {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, nil
}

func (d *dnsTest) changeAfter(wait time.Duration, next answers) {
	time.Sleep(wait)
	d.answersMu.Lock()
	defer d.answersMu.Unlock()
	d.answers = next
}

// want checks the result of LookUp, and how long it takes.
func (d *dnsTest) want(why, addresses string, wait time.Duration) {
	d.t.Helper()
	began := time.Now()
	got, _ := d.LookUp(d.t.Context(), serverName)
	if strings.Join(got, " ") != addresses || time.Since(began) != wait {
		d.t.Errorf("%s: %q after %v, want %q after %v", why, got, time.Since(began), addresses, wait)
	}
}

func TestNameChanges(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1 ::ffff:192.0.2.2 2001:db8::1"}, func(_ *testing.T, d *dnsTest) {
		d.want("IPv4 and IPv6 alternate", "192.0.2.1:1 [2001:db8::1]:1 192.0.2.2:1", 0)
		d.Prefer(serverName, "192.0.2.2:1")
		d.changeAfter(minReuse/2, answers{"ip": "192.0.2.3 192.0.2.2"})
		d.want("an address has worked, and no lookup is due", "192.0.2.2:1 192.0.2.1:1 [2001:db8::1]:1", 0)
		time.Sleep(minReuse / 2)
		d.want("that address stays first after a lookup", "192.0.2.2:1 192.0.2.3:1", 0)
		d.changeAfter(maxReuse, answers{"ip": "192.0.2.4"})
		d.want("the name has moved", "192.0.2.4:1", 0)
		d.changeAfter(maxReuse, answers{"ip": ""})
		d.want("the name is missing", "", 0)
		d.changeAfter(minReuse, answers{"ip": "192.0.2.4"})
		d.want("the name is back", "192.0.2.4:1", 0)
	})
}

func TestHowLongAnAnswerIsValid(t *testing.T) {
	notFound, start := &net.DNSError{IsNotFound: true}, time.Unix(1000, 0)
	for _, tc := range []struct {
		why              string
		err              error
		took, wasMissing time.Duration
		want, lag        time.Duration
	}{
		{"a quick answer", nil, time.Millisecond, 0, minReuse, 0},
		{"a slower one", nil, 100 * time.Millisecond, 0, 500 * time.Millisecond, 0},
		{"a busy name server", nil, time.Second, 0, maxReuse, 0},
		{"a failure", &net.DNSError{IsTimeout: true}, time.Millisecond, 0, maxReuse, 0},
		{"a name that has just gone", notFound, 0, longMissing - 1, minReuse, 0},
		{"a name that has been missing for long", notFound, 0, longMissing, time.Second, time.Second},
		{"the same at a busy name server", notFound, time.Second, time.Hour, maxReuse, maxReuse},
		{"a name that is back", nil, 0, time.Hour, minReuse, 0},
	} {
		dns, now := dnsResult{lookedUpAt: start}, start.Add(tc.took)
		if tc.wasMissing > 0 {
			dns.missingSince = start.Add(-tc.wasMissing)
		}
		dns.record(nil, tc.err, isMissing("nats.test", tc.err), now)
		if dns.isDue(now.Add(tc.want-1)) || !dns.isDue(now.Add(tc.want)) {
			t.Errorf("%s is valid for %v, want %v", tc.why, dns.validUntil.Sub(now), tc.want)
		}
		if dns.lag(start) != tc.lag || dns.lag(now.Add(1)) != 0 {
			t.Errorf("%s: the lag is %v, and %v in a later outage; want %v and 0", tc.why, dns.lag(start), dns.lag(now.Add(1)), tc.lag)
		}
	}
}

func TestNameGoesDuringADial(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1"}, func(t *testing.T, d *dnsTest) {
		d.want("the name exists", "192.0.2.1:1", 0)
		own, peer := net.Pipe()
		dials := 0
		dial := func() (net.Conn, error) {
			dials++
			d.changeAfter(time.Second, answers{"ip": ""})
			return own, nil
		}
		for range 2 {
			if _, err := d.Dial(t.Context(), serverName, "192.0.2.1:1", dial); !isMissing("nats.test", err) || dials != 1 {
				t.Fatalf("the error is %v after %d dials; want the missing name, and one dial", err, dials)
			}
		}
		if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the other server reads %v, want the end of the connection", err)
		}
	})
}

// slowDial returns the error of a dial of address, during which the name gets each of the lists of addresses in turn.
func (d *dnsTest) slowDial(address string, lists ...string) error {
	d.t.Helper()
	own, peer := net.Pipe()
	_, err := d.Dial(d.t.Context(), serverName, address, func() (net.Conn, error) {
		for _, list := range lists {
			d.LookUp(d.t.Context(), serverName) // as a parallel attempt does
			d.changeAfter(time.Second, answers{"ip": list})
		}
		return own, nil
	})
	isClosed := peer.SetDeadline(time.Time{}) != nil
	if isClosed != (err != nil) {
		d.t.Errorf("the error is %v; the connection is closed: %v", err, isClosed)
	}
	return err
}

func TestNameMovesDuringADial(t *testing.T) {
	for _, tc := range []struct {
		why, address string
		lists        []string
		want         error
	}{
		{"it has moved", "192.0.2.1:1", []string{"192.0.2.3"}, ErrMoved},
		{"it was missing, and is back elsewhere", "192.0.2.1:1", []string{"", "192.0.2.3"}, ErrMoved},
		{"it has lost only this address", "192.0.2.1:1", []string{"192.0.2.2"}, ErrMoved},
		{"it has lost the other address, and then moved", "192.0.2.1:1", []string{"192.0.2.1", "192.0.2.3"}, ErrMoved},
		{"it has got another address, and then moved", "192.0.2.1:1", []string{"192.0.2.1 192.0.2.2 192.0.2.3", "192.0.2.4"}, ErrMoved},
		{"only the query for IPv6 has an answer", "192.0.2.1:1", []string{"2001:db8::1"}, nil},
		{"it has lost only the other address", "192.0.2.1:1", []string{"192.0.2.3 192.0.2.1"}, nil},
		{"it was missing, and is back", "192.0.2.1:1", []string{"", "192.0.2.1"}, nil},
		{"the dial has made its own lookup", serverName, []string{"192.0.2.3"}, nil},
	} {
		withDNS(t, answers{"ip": "192.0.2.1 192.0.2.2"}, func(t *testing.T, d *dnsTest) {
			d.want("the name exists", "192.0.2.1:1 192.0.2.2:1", 0)
			err := d.slowDial(tc.address, tc.lists...)
			if err != tc.want {
				t.Errorf("%s: the error is %v, want %v", tc.why, err, tc.want)
			}
		})
	}
}

func TestRotatingAnswersCostOneDial(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1"}, func(t *testing.T, d *dnsTest) {
		d.want("the name exists", "192.0.2.1:1", 0)
		for _, step := range []struct {
			why, address string
			after        time.Duration
			lists        []string
			want         error
		}{
			{"the first change", "192.0.2.1:1", 0, []string{"192.0.2.2"}, ErrMoved},
			{"the second one", "192.0.2.2:1", 0, []string{"192.0.2.1"}, nil},
			{"an answer that repeats by chance", "192.0.2.1:1", 0, []string{"192.0.2.2", "192.0.2.2"}, nil},
			{"a move of a missing name", "192.0.2.2:1", 0, []string{"", "192.0.2.3"}, ErrMoved},
			{"more rotation", "192.0.2.3:1", 0, []string{"192.0.2.1"}, nil},
			{"a later move", "192.0.2.1:1", rotationTime, []string{"192.0.2.4"}, ErrMoved},
			{"rotation again", "192.0.2.4:1", 0, []string{"192.0.2.1 192.0.2.2"}, nil},
			{"a later loss of one address", "192.0.2.1:1", rotationTime, []string{"192.0.2.2"}, ErrMoved},
		} {
			time.Sleep(step.after)
			err := d.slowDial(step.address, step.lists...)
			if err != step.want {
				t.Errorf("%s: the error is %v, want %v", step.why, err, step.want)
			}
		}
	})
}

func TestNameServerFailsDuringADial(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1"}, func(t *testing.T, d *dnsTest) {
		d.want("the name exists", "192.0.2.1:1", 0)
		own, _ := net.Pipe()
		got, err := d.Dial(t.Context(), serverName, "192.0.2.1:1", func() (net.Conn, error) {
			d.changeAfter(time.Second, nil)
			return own, nil
		})
		if got != own {
			t.Errorf("the dial fails with %v", err)
		}
	})
}

func TestNameServerFails(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1"}, func(_ *testing.T, d *dnsTest) {
		d.want("it works", "192.0.2.1:1", 0)
		d.changeAfter(maxReuse, nil)
		d.want("it is silent", "192.0.2.1:1", dnsWait)
		d.want("the same lookup is still in progress", "192.0.2.1:1", 0)
		time.Sleep(lookUpFor)
		d.want("the lookup has just timed out", "192.0.2.1:1", 0)
		time.Sleep(maxReuse)
		d.want("it is silent in the next lookup", "192.0.2.1:1", shortDNSWait)
	})
}

func TestNameServerFailsWithTheServer(t *testing.T) {
	withDNS(t, answers{"ip": "192.0.2.1"}, func(_ *testing.T, d *dnsTest) {
		d.want("both work", "192.0.2.1:1", 0)
		d.changeAfter(maxReuse, nil)
		d.Hurry()
		d.want("both are silent", "192.0.2.1:1", shortDNSWait)
	})
}

func TestFirewallDropsOneKindOfQuery(t *testing.T) {
	for kind, ip := range (answers{"ip4": "192.0.2.1", "ip6": "2001:db8::1"}) {
		withDNS(t, answers{kind: ip}, func(_ *testing.T, d *dnsTest) {
			d.want("the lookup of both kinds hangs", "", ParallelDelay)
			time.Sleep(lookUpAgain)
			d.want("the separate lookup works", net.JoinHostPort(ip, "1"), 0)
		})
	}
}

func TestCloseEndsLookUps(t *testing.T) {
	withDNS(t, nil, func(t *testing.T, d *dnsTest) {
		d.want("the name server is silent", "", ParallelDelay)
		began := time.Now()
		d.Close()
		if time.Since(began) > time.Millisecond || d.queries.Load() != 0 {
			t.Errorf("Close took %v, and left %d queries", time.Since(began), d.queries.Load())
		}
		d.changeAfter(maxReuse, answers{"ip": "192.0.2.1"})
		d.want("no lookup begins after Close", "", 0)
	})
}

func TestTargetsOfAServer(t *testing.T) {
	for _, tc := range []struct {
		why, server, ips string
		shuffle          bool
		first            []string // the addresses that can come first
		names            int      // with known addresses
	}{
		{"an address needs no lookup", "192.0.2.9:1", "192.0.2.1", false, []string{"192.0.2.9:1"}, 0},
		{"an unknown name is its own target", serverName, "", false, []string{serverName}, 0},
		{"in the name server's order", serverName, "192.0.2.1 192.0.2.2", false, []string{"192.0.2.1:1"}, 1},
		{"in random order", serverName, "192.0.2.1 192.0.2.2", true, []string{"192.0.2.1:1", "192.0.2.2:1"}, 1},
	} {
		withDNS(t, answers{"ip": tc.ips}, func(t *testing.T, d *dnsTest) {
			var first []string
			for range 100 {
				targets := d.Targets(t.Context(), []*url.URL{{Host: tc.server}}, tc.shuffle)
				first = append(first, targets[0].Address)
			}
			slices.Sort(first)
			first = slices.Compact(first)
			if !slices.Equal(first, tc.first) || len(d.Known()) != tc.names {
				t.Errorf("%s: %q come first, want %q; known are %q", tc.why, first, tc.first, d.Known())
			}
		})
	}
}

func TestPatienceWithTheNameServer(t *testing.T) {
	known := []string{"192.0.2.1:4222"}
	for name, tc := range map[string]struct {
		last      dnsResult
		isInHurry bool
		want      time.Duration
	}{
		"the name may have moved":  {dnsResult{addresses: known}, false, dnsWait},
		"the name server was down": {dnsResult{addresses: known, err: &net.DNSError{IsTimeout: true}}, false, shortDNSWait},
		"a server is silent":       {dnsResult{addresses: known}, true, shortDNSWait},
		"no address is known":      {dnsResult{}, true, ParallelDelay},
	} {
		if got := tc.last.patience(tc.isInHurry); got != tc.want {
			t.Errorf("%s: the wait is %v, want %v", name, got, tc.want)
		}
	}
}
