package doctor

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestRestart(t *testing.T) {
	startedBefore := func(d time.Duration) *Snapshot {
		s := oneClient(Client{Name: "a"})
		s.Servers[0].Name, s.Servers[0].Statistics = "n1", &Statistics{Start: s.Servers[0].Now.Add(-d)}
		return s
	}
	r := Diagnose("prices.old.eu", "", startedBefore(5*time.Second), nil)
	checkReport(t, r, Critical, "critical nobody: there are no subscribers to prices.old.eu; server n1 started or restarted 5.0 s ago")
	if remedy := r.Findings[0].Remedy; !strings.Contains(remedy, lateDetection) || strings.Contains(remedy, startSubscriber) {
		t.Errorf("remedy: %s", remedy)
	}
	checkReport(t, Diagnose("orders.new", "", startedBefore(5*time.Second), nil), Note, "ok restart: server n1 started or restarted 5.0 s ago")
	checkReport(t, Diagnose("prices.old.eu", "", startedBefore(recentStart), nil), Critical, "critical nobody: there are no subscribers to prices.old.eu")
}

func TestAdviceForQueueGroupsNamesPrice(t *testing.T) {
	r := Diagnose("orders.new", "APP", snapshotOf(t, "second", "n1", "n2", "n3"), nil)
	for _, want := range []string{"price", "docs/cluster.md#queue-groups"} {
		if !strings.Contains(r.Text(), want) {
			t.Errorf("the report lacks %q:\n%s", want, r.Text())
		}
	}
}

func TestNoAdviceWithQuickPings(t *testing.T) {
	s := snapshotOf(t, "second", "n1", "n2", "n3")
	for i := range s.Servers {
		s.Servers[i].staleAfter = 3 * time.Second
	}
	if r := Diagnose("orders.new", "APP", s, nil); strings.Contains(r.Text(), "ping_interval") {
		t.Error(r.Text())
	}
}

// clusterOf returns a snapshot of the first running servers of n0 to n2. Server i has the IP address 10.0.0.i. Its
// routes have the servers for which lists(i, k) is true, with addresses of this format.
func clusterOf(running int, format string, lists func(i, k int) bool) *Snapshot {
	s := &Snapshot{}
	for i := range running {
		server := Server{ID: fmt.Sprint("N", i), Name: fmt.Sprint("n", i), answeredRoutez: true, config: clusterConfig{Host: "0.0.0.0", Port: 6222}}
		for k := range 3 {
			if lists(i, k) {
				server.config.Routes = append(server.config.Routes, fmt.Sprintf(format, k))
			}
			if k != i && k < running {
				server.Peers = append(server.Peers, Peer{ID: fmt.Sprint("N", k), IP: fmt.Sprint("10.0.0.", k), Port: 40000, IsConfigured: lists(i, k)})
			}
		}
		s.Servers = append(s.Servers, server)
	}
	return s
}

var addressFormats = []string{"10.0.0.%d:6222", "n%d.nats.svc:6222", "host%d:6222", "192.168.0.%d:6222"}

func TestMissingServer(t *testing.T) {
	for name, lists := range map[string]func(i, k int) bool{
		"all servers":   func(_, _ int) bool { return true },
		"other servers": func(i, k int) bool { return i != k },
		"one seed":      func(_, k int) bool { return k == 2 },
	} {
		for _, format := range addressFormats {
			s := clusterOf(2, format, lists)
			if texts := s.missingServers(); len(texts) != 1 || !strings.Contains(texts[0], fmt.Sprintf(format, 2)) {
				t.Errorf("%s as %s: %q", name, format, texts)
			}
			if o := NewSurvey(s, nil).Overview("", 1); o.Status != Warning {
				t.Errorf("%s as %s: the page has %q", name, format, o.Summary)
			}
			if r := Diagnose("orders", "", s, nil); !strings.Contains(r.Text(), "missing from the cluster") {
				t.Errorf("%s as %s: %s", name, format, r.Text())
			}
		}
	}
}

// Whatever the routes are, and whichever servers were queried, a complete cluster has no missing server.
func TestCompleteCluster(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		bits, format := random.Uint32(), addressFormats[random.IntN(len(addressFormats))]
		s := clusterOf(3, format, func(i, k int) bool { return bits>>(3*i+k)&1 == 1 })
		s.Servers = s.Servers[:1+random.IntN(3)]
		if texts := s.missingServers(); len(texts) > 0 {
			t.Fatalf("routes %09b as %s: %q", bits&511, format, texts)
		}
	}
}

func FuzzSplitAddress(f *testing.F) {
	f.Add("::1", uint16(6222))
	f.Add("n1.nats", uint16(1))
	f.Fuzz(func(t *testing.T, host string, port uint16) {
		splitAddress(host) // must not panic
		gotHost, gotPort := splitAddress(net.JoinHostPort(host, strconv.Itoa(int(port))))
		if gotHost != strings.Trim(host, "[]") || gotPort != int(port) {
			t.Errorf("got %q and %d", gotHost, gotPort)
		}
	})
}
