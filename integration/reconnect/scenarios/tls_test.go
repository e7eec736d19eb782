//go:build slow

package scenarios_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
	"vigil/subscriber"
)

// secured is a server of a cluster that requires TLS.
type secured struct {
	*server.Server
	host string // the host that it announces, and at which clients reach it
	port uint16
}

// node describes a server to start: its host name, or "" for its IP address, and the names in its certificate, where
// "address" is replaced by its IP address.
type node struct {
	host  string
	names []string
}

// cluster starts a cluster, and waits until the first server announces all of them.
func cluster(t *testing.T, ca *pki.Authority, nodes ...node) (all []secured) {
	t.Helper()
	group := label(t)
	var options []server.Options
	for _, n := range nodes {
		ip, port := address(t), freePort(t)
		if n.host == "" {
			n.host = ip.String()
		} else {
			names.set(n.host, zone{ips: []netip.Addr{ip}})
		}
		for k, name := range n.names {
			if name == "address" {
				n.names[k] = ip.String()
			}
		}
		options = append(options, server.Options{
			Host:            ip.String(),
			Port:            int(port),
			ClientAdvertise: net.JoinHostPort(n.host, fmt.Sprint(port)),
			Cluster:         server.ClusterOpts{Name: group},
			TLS:             true,
			TLSConfig:       ca.Server(n.names...),
			TLSTimeout:      patience.Seconds(),
		})
		all = append(all, secured{host: n.host, port: port})
	}
	for i, s := range natsserver.StartCluster(t, options...) {
		all[i].Server = s
		where := options[i].ClientAdvertise
		testenv.Eventually(t, "the first server announces "+where, func() bool {
			return strings.Contains(greeting(t, all[0].Addr().String()), where)
		})
	}
	return all
}

// greeting returns the INFO of a server.
func greeting(t *testing.T, addr string) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	testenv.Must(t, err)
	defer c.Close()
	info, err := bufio.NewReader(c).ReadString('\n')
	testenv.Must(t, err)
	return info
}

// Only one server is given, and it ends and does not come back. The client connects to another one, in whatever form
// its address is announced, if its certificate is valid for it.
func TestGivenNodeOfSecureClusterIsGone(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]func(base string) []node{
		"names of one domain, a certificate each": func(base string) []node {
			a, b, c := "a."+base, "b."+base, "c."+base
			return []node{{a, []string{a}}, {b, []string{b}}, {c, []string{c}}}
		},
		"names of one domain, wildcard": func(base string) []node {
			all := []string{"*." + base}
			return []node{{"a." + base, all}, {"b." + base, all}}
		},
		"names of different domains, one certificate": func(base string) []node {
			all := []string{"a.east." + base, "b.west." + base}
			return []node{{all[0], all}, {all[1], all}}
		},
		"a name, others by address with the same name": func(base string) []node {
			return []node{{"a." + base, []string{"a." + base}}, {"", []string{"a." + base}}, {"", []string{"a." + base}}}
		},
		"addresses, a certificate each": func(string) []node {
			return []node{{"", []string{"address"}}, {"", []string{"address"}}}
		},
		"names without a domain, a certificate each": func(base string) []node {
			a, b := strings.ReplaceAll(base, ".", "")+"a", strings.ReplaceAll(base, ".", "")+"b"
			return []node{{a, []string{a}}, {b, []string{b}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if strings.HasPrefix(name, "names without a domain") { // such a name in a plain INFO is not trusted
				natsserver.Need(t, "2.12.0", "an INFO after the TLS handshake")
			}
			ca := pki.New(t)
			all := cluster(t, ca, nodes(label(t)+domain)...)
			s, events := connectSubscriber(t, at(all[0].host, all[0].port), subscriber.Config{TLS: ca.Client()})
			testenv.Must(t, s.Flush(withTimeout(t))) // the client has received the INFO that follows after the TLS handshake
			all[0].Shutdown()
			events.Next(t, connection.EventResumed)
			if now := s.Status(); now.ServerName == all[0].Name() || now.TLS == "" {
				t.Errorf("on %s with TLS %q", now.ServerName, now.TLS)
			}
		})
	}
}

// The client does not connect to a server whose certificate is for another name.
func TestNodeWithAnotherCertificate(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	base := label(t) + domain
	all := cluster(t, ca, node{"a." + base, []string{"a." + base}}, node{"b." + base, []string{"other.test"}})
	s, events := connectSubscriber(t, at(all[0].host, all[0].port), subscriber.Config{TLS: ca.Client()})
	all[0].Shutdown()
	all[0].WaitForShutdown()
	events.NextThat(t, "a certificate refused", func(e connection.Event) bool {
		_, refused := errors.AsType[*connection.TLSError](e.Err)
		return e.Kind == connection.EventRetrying && refused
	})
	if back := events.All(connection.EventResumed); len(back) > 0 || s.Status().State == connection.StateConnected {
		t.Errorf("connected to a server without a valid certificate:\n%s", events)
	}
}

// INFO arrives in plain text, before TLS. An attacker in the network adds the address of his own server to it. That
// server has a certificate of the same CA, for its own name. When the broker ends, the client must not send credentials
// to it.
func TestServerPutIntoPlainInfo(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	base := label(t)
	host, stranger := "a."+base+domain, "b."+base+".elsewhere.test"
	var told atomic.Bool
	strange, _ := answer(t, netip.AddrPortFrom(address(t), 0), func(c net.Conn) {
		_, _ = io.WriteString(c, `INFO {"server_id":"x","version":"2.15.2","proto":1,"max_payload":1048576,"tls_required":true}`+"\r\n")
		over := tls.Server(c, ca.Server(stranger))
		if n, _ := over.Read(make([]byte, 1000)); n > 0 {
			told.Store(true)
		}
	})
	from := netip.MustParseAddrPort(strange)
	names.set(stranger, zone{ips: []netip.Addr{from.Addr()}})

	broker := natsServer(t, local, func(o *server.Options) {
		o.TLS, o.TLSConfig, o.TLSTimeout = true, ca.Server(host), patience.Seconds()
		o.Username, o.Password = "app", "secret"
	})
	where := netip.AddrPortFrom(address(t), freePort(t))
	names.set(host, zone{ips: []netip.Addr{where.Addr()}})
	_, stop := answer(t, where, func(c net.Conn) {
		b, err := net.Dial("tcp", broker.Addr().String())
		if err != nil {
			return
		}
		r := bufio.NewReader(b)
		line, err := r.ReadBytes('\n')
		if err != nil {
			return
		}
		var info map[string]any
		if json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO ")), &info) != nil {
			return
		}
		info["connect_urls"] = []string{fmt.Sprintf("%s:%d", stranger, from.Port()), strange}
		line, _ = json.Marshal(info)
		_, _ = fmt.Fprintf(c, "INFO %s\r\n", line)
		forward(c, b)
	})
	_, events := connectSubscriber(t, fmt.Sprintf("nats://app:secret@%s:%d", host, where.Port()), subscriber.Config{TLS: ca.Client()})
	stop()
	for events.Next(t, connection.EventRetrying).Attempt < 5 {
	}
	if told.Load() {
		t.Error("the attacker's server has received data")
	}
}

// By default, an attempt to connect may last as long as there is progress. AttemptTimeout limits the whole attempt.
func TestAttemptTimeoutLimitsEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The server sends one byte of a long INFO at a time, so there is always progress.
		slow, network := answerInMemory(t, func(c net.Conn) {
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for text := "INFO {" + strings.Repeat(" ", 10_000); text != ""; text = text[1:] {
				if _, err := io.WriteString(c, text[:1]); err != nil {
					return
				}
				<-tick.C
			}
		})
		_, err := subscriber.Connect(withTimeout(t), "nats://"+slow, subscriber.Config{Dial: network.DialContext, AttemptTimeout: 300 * time.Millisecond})
		if loss, ok := errors.AsType[*connection.Loss](err); !ok || loss.Cause != connection.CauseTimeout || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}
