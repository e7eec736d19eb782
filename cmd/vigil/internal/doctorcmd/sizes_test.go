//go:build slow

package doctorcmd

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

const (
	smallPayload = "max_payload: 16KB\n"
	tooLarge     = " (the answer may be too large for a leaf connection); pass each server to --monitor"
)

// startSmallLeaf starts a hub with JetStream, and a leaf node with a connection for each user. The test fails if one of them ends.
func startSmallLeaf(t *testing.T, users ...string) (hub, leaf *server.Server) {
	t.Helper()
	address, remotes := fmt.Sprint("127.0.0.1:", testenv.Port(t)), ""
	for _, user := range users {
		remotes += fmt.Sprintf("{url: \"nats://%s:p@%s\", account: %s}\n", user, address, strings.ToUpper(user))
	}
	const hubConf = "leafnodes {listen: %q}, jetstream {domain: hub, store_dir: %q}"
	hub = startServer(t, "hub", smallPayload+fmt.Sprintf(hubConf, address, t.TempDir())+accounts("", "jetstream: true"))
	leaf = startServer(t, "shop", smallPayload+"default_js_domain {APP: hub}, leafnodes {remotes: ["+remotes+"]}"+accounts("", ""))
	testenv.Eventually(t, "the leaf node connects", func() bool { return hub.NumLeafNodes() == len(users) && leaf.NumLeafNodes() == len(users) })
	t.Cleanup(func() {
		for _, s := range []*server.Server{hub, leaf} {
			closed, err := s.Connz(&server.ConnzOptions{State: server.ConnClosed})
			testenv.Must(t, err)
			for _, c := range closed.Conns {
				if strings.Contains(c.Reason, "Payload") {
					t.Errorf("%s has closed a connection: %s", s.Name(), c.Reason)
				}
			}
		}
	})
	return hub, leaf
}

// startBilling connects a subscriber to jobs with more subscriptions, whose subjects do not compress.
func startBilling(t *testing.T, s *server.Server, more int) *nats.Conn {
	t.Helper()
	subjects := []string{"jobs"}
	for range more {
		subjects = append(subjects, rand.Text())
	}
	nc := login(t, s, "app", nats.Name("billing"))
	subscribe(t, nc, subjects...)
	return nc
}

func TestDoctorKeepsLeafConnections(t *testing.T) {
	t.Parallel()
	t.Run("pages", func(t *testing.T) {
		hub, leaf := startSmallLeaf(t, "app")
		for range 60 {
			login(t, hub, "app")
		}
		for range 400 {
			login(t, hub, "app").Close()
		}
		awaitInterest(t, leaf, hub, startBilling(t, hub, 0))
		next := watch(t, "jobs", as("app", leaf))
		expectOnce(t, next, "disconnected from hub"+tooLarge, ok, "billing")
	})
	t.Run("too many subscriptions", func(t *testing.T) {
		hub, leaf := startSmallLeaf(t, "app")
		awaitInterest(t, leaf, hub, startBilling(t, hub, 2000))
		expectOnce(t, watch(t, "jobs", as("app", leaf)), "the other clients of hub", ok, tooLarge)
		expectOnce(t, watch(t, "jobs", as("app", hub)), "the other clients of shop", ok, "billing")
	})
	t.Run("system account", func(t *testing.T) {
		hub, leaf := startSmallLeaf(t, "app", "sys")
		awaitInterest(t, leaf, hub, startBilling(t, hub, 2000))
		expectOnce(t, watch(t, "other", as("sys", leaf)), "the other clients of hub", unknown, tooLarge)
	})
	t.Run("copies of all answers", func(t *testing.T) {
		hub, leaf := startSmallLeaf(t, "app")
		startBilling(t, hub, 2000)
		subscribe(t, login(t, hub, "app", nats.Name("audit")), "orders")
		recorder := login(t, leaf, "app")
		subscribe(t, recorder, "_INBOX.>")
		awaitInterest(t, hub, leaf, recorder)
		expectOnce(t, watch(t, "jobs", as("app", hub)), "the other clients of hub", unknown, tooLarge)
		expectOnce(t, watch(t, "orders", as("app", hub)), "the other clients of hub", ok, "audit")
	})
	t.Run("streams", func(t *testing.T) {
		hub, leaf := startSmallLeaf(t, "app")
		nc := startBilling(t, hub, 0)
		js, err := nc.JetStream(nats.MaxWait(testenv.Patience))
		testenv.Must(t, err)
		for i := range 40 {
			_, err = js.AddStream(&nats.StreamConfig{Name: "jobs" + strings.Repeat("s", i), Storage: nats.MemoryStorage})
			testenv.Must(t, err)
		}
		awaitInterest(t, leaf, hub, nc)
		expectOnce(t, watch(t, "jobs", as("app", leaf)), "all streams and consumers"+tooLarge, ok, "stream jobs stores")
	})
}

func TestDoctorSeesAllBehindGateway(t *testing.T) {
	t.Parallel()
	const block = smallPayload + `gateway {name: %s, listen: "127.0.0.1:-1", gateways: [%s]}`
	east := startServer(t, "e1", fmt.Sprintf(block, "east", "")+accounts("", ""))
	remote := fmt.Sprintf(`{name: east, url: "nats://%s"}`, east.GatewayAddr())
	west := startServer(t, "w1", fmt.Sprintf(block, "west", remote)+accounts("", ""))
	awaitInterest(t, west, east, startBilling(t, east, 2000))
	awaitInterest(t, east, west, login(t, west, "app"))
	for _, user := range []string{"app", "sys"} {
		expectOnce(t, watch(t, "jobs", as(user, west)), "billing", ok, "e1")
	}
}
