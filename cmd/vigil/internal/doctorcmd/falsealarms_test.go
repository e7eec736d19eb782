//go:build slow

package doctorcmd

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/cable"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// A server without server_name has a new name after each start. Its address stays in --server meanwhile.
func TestPageAfterARestartOfAServerWithoutAName(t *testing.T) {
	t.Parallel()
	options := []server.Options{*serverOptions(t, "n1", accounts("", "")), *serverOptions(t, "n2", accounts("", ""))}
	options[1].Port = testenv.Port(t)
	servers := natsserver.StartCluster(t, options...)
	options[1].ServerName = ""
	n1, second := servers[0], servers[1]
	restart := func() {
		natsserver.Stop(second)
		second = natsserver.Start(t, options[1])
		awaitInterest(t, n1, second, login(t, second, "app"))
	}
	restart()
	page := connectDoctor(t, "", as("app", n1)+" -s "+second.ClientURL())
	awaitOK(t, page)
	restart()
	awaitOK(t, page)
}

// With handshake_first, a healthy server also sends nothing on a new connection.
func TestPageAfterAHangOfAServerWithTLSFirst(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "handshake_first")
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("localhost"))
	conf := fmt.Sprintf("tls {cert_file: %q, key_file: %q, timeout: 600, handshake_first: true}", cert, key) + accounts("", "")
	advertised := freeAddress(t)
	n1, n2 := startPairWith(t, conf, fmt.Sprintf("client_advertise: %q\n", advertised)+conf)
	link := cable.At(t, advertised, n2.Addr().String())
	link.IsSilent.Store(true)
	const flags = " -s localhost:%d --user app --password p --within relaxed --tlsfirst --tlsca %s"
	page := connectDoctor(t, "", fmt.Sprintf(flags, n1.Addr().(*net.TCPAddr).Port, ca.WriteCA()))
	page.flags.timeout = 5 * time.Second // the doctor waits a part of it for n2
	testenv.Eventually(t, "a server that hangs", func() bool {
		_, headline := result(t, page)
		return strings.Contains(headline, "accepts connections and does not answer")
	})
	link.IsSilent.Store(false)
	testenv.Eventually(t, "no problem found", func() bool {
		for _, p := range page.tracing.others {
			p.failedAt = p.failedAt.Add(-peerRetry)
		}
		status, _ := result(t, page)
		return status == ok
	})
}

// On a slow link, the login times out, and only this check follows.
func TestHealthyServerWithTLSFirstDoesNotHang(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "handshake_first")
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("localhost"))
	s := startServer(t, "n1", fmt.Sprintf("tls {cert_file: %q, key_file: %q, timeout: 600, handshake_first: true}", cert, key))
	if acceptsAndHangs(t.Context(), s.Addr().String(), testenv.Patience, true) {
		t.Error("a healthy server hangs")
	}
}

func TestPageWithAStandbyOutsideTheCluster(t *testing.T) {
	t.Parallel()
	n1, _ := startPairWith(t, accounts("", ""), accounts("", ""))
	standby := startServer(t, "standby", accounts("", ""))
	page := connectDoctor(t, "", as("app", n1)+" -s "+standby.ClientURL())
	awaitOK(t, page)
	awaitOK(t, page)
	if !page.previous.HasServer("n1") {
		t.Error("the doctor is not connected to the cluster")
	}
}

// The subscriber gets a request for the streams, and never answers it.
func TestPageWithALeafNodeAndNoJetStream(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a list of all clients that includes the leaf connections")
	hub, leaf := startLeaf(t, "")
	awaitInterest(t, hub, leaf, login(t, leaf, "app"))
	testenv.MustGet[*nats.Subscription](t)(login(t, hub, "app").SubscribeSync(">"))
	account := testenv.MustGet[*server.Account](t)(leaf.LookupAccount("APP"))
	testenv.Eventually(t, "the leaf node has the subscription", func() bool { return account.SubscriptionInterest("any") })
	page := connectDoctor(t, "", as("app", hub))
	page.flags.timeout = 3 * time.Second // the doctor waits a part of it for other requests that the subscriber gets
	awaitOK(t, page)
}
