//go:build slow

package migration_test

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// The hub of a leaf node fails. Requests work again in both directions over another hub, with the subscriptions from
// before the fault.
func TestLeafLosesItsHub(t *testing.T) {
	t.Parallel()
	hubs := newHubs(t, fault.PacketsDropped, hubConfig{})
	leaf := newLeaf(t, "leaf", remote(hubs.leafURLs(withPassword)))
	atLeaf := connectTo(t, leaf.url)
	for _, tc := range []struct {
		name       string
		begin, end func(h *hub) error
	}{
		{"hub killed", func(h *hub) error { h.Process.Kill(); return nil }, func(h *hub) error { h.Start(); return nil }},
		{"hub stopped", func(h *hub) error { return h.Process.Freeze() }, func(h *hub) error { return h.Process.Thaw() }},
		{"line cut", func(h *hub) error { return h.Site.Cut(fault.Both) }, func(h *hub) error { return h.Site.Mend() }},
		{"leaf restarted", func(*hub) error { leaf.restart(t); return nil }, func(*hub) error { return nil }},
	} {
		current, _ := hubs.awaitLeaf(t, "leaf")
		clients := newBothWays(t, atLeaf, connectTo(t, withPassword+hubs[(current+1)%len(hubs)].Addr()))
		clients.await(t)
		testenv.Must(t, tc.begin(hubs[current]))
		began := time.Now()
		t.Log(tc.name)
		clients.await(t)
		t.Logf("requests work again after %.2f s", time.Since(began).Seconds())
		testenv.Must(t, tc.end(hubs[current]))
		hubs.awaitRoutes()
	}
}

// The leaf node logs in to a cluster with an operator, with a credentials file.
func TestLeafWithCredentials(t *testing.T) {
	t.Parallel()
	newKey := func(pair nkeys.KeyPair, err error) (nkeys.KeyPair, string) {
		testenv.Must(t, err)
		public, err := pair.PublicKey()
		testenv.Must(t, err)
		return pair, public
	}
	encode := func(claims jwt.Claims, issuer nkeys.KeyPair) string {
		text, err := claims.Encode(issuer)
		testenv.Must(t, err)
		return text
	}
	operator, operatorName := newKey(nkeys.CreateOperator())
	account, accountName := newKey(nkeys.CreateAccount())
	user, userName := newKey(nkeys.CreateUser())
	seed, err := user.Seed()
	testenv.Must(t, err)
	text, err := jwt.FormatUserConfig(encode(jwt.NewUserClaims(userName), account), seed)
	testenv.Must(t, err)
	creds := writeConfig(t, string(text))

	hubs := newHubs(t, rig.OnLoopback, hubConfig{operator: fmt.Sprintf("operator: %s, resolver: MEMORY, resolver_preload: {%s: %s}",
		encode(jwt.NewOperatorClaims(operatorName), operator), accountName, encode(jwt.NewAccountClaims(accountName), operator))})
	leaf := newLeaf(t, "leaf", remote(hubs.leafURLs("nats://"), fmt.Sprintf("credentials: %q", creds)))
	for _, h := range hubs {
		newBothWays(t, connectTo(t, leaf.url), connectTo(t, h.Addr(), nats.UserCredentials(creds))).await(t)
	}
}

// 3 MB wait for a line of 100 kB/s, and each PING of the leaf node waits after them. That must not look like a dead hub.
func TestLeafOnASlowLine(t *testing.T) {
	t.Parallel()
	const messages, size = 300, 10_000
	hubs := newHubs(t, fault.PacketsDropped, hubConfig{})
	leaf := newLeaf(t, "leaf", remote(hubs.leafURLs(withPassword)))
	current, port := hubs.awaitLeaf(t, "leaf")
	atLeaf, atHub := connectTo(t, leaf.url), connectTo(t, withPassword+hubs[current].Addr())
	received, err := atHub.SubscribeSync("bulk")
	testenv.Must(t, err)
	newBothWays(t, atLeaf, atHub).await(t) // its subscriptions follow the one above

	testenv.Must(t, hubs[current].Host.Impair(fault.ToHost, fault.Impairment{Rate: 800_000, Queue: 30_000}))
	began, data := time.Now(), make([]byte, size)
	for n := range uint32(messages) {
		binary.BigEndian.PutUint32(data, n)
		testenv.Must(t, atLeaf.Publish("bulk", data))
	}
	for n := range uint32(messages) {
		m, err := received.NextMsg(testenv.Patience)
		if err != nil || binary.BigEndian.Uint32(m.Data) != n {
			t.Fatalf("message %d is missing (%v)", n, err)
		}
	}
	t.Logf("%d bytes arrived in %.1f s", messages*size, time.Since(began).Seconds())
	if now, nowPort := hubs.awaitLeaf(t, "leaf"); now != current || nowPort != port {
		t.Errorf("the leaf node has reconnected: from port %d at hub %d to %d at hub %d", port, current, nowPort, now)
	}
}
