package guard

import (
	"net/url"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/failover/search"
	"vigil/internal/testenv"
)

func TestCompleteURL(t *testing.T) {
	const inUse = "wss://ann:one@a:443/nats"
	given := []string{"", "wss://ann:one@a/nats", "bob:two@b:8443", "wss://c:443"}
	for host, want := range map[string]string{
		"a:443":  "wss://ann:one@a/nats",
		"b:8443": "wss://bob:two@b:8443",
		"c:443":  "wss://c:443",
		"a:8443": "wss://ann:one@a:8443", // discovered
	} {
		if got := completeURL(&url.URL{Scheme: "wss", Host: host}, inUse, given); got != want {
			t.Errorf("%s: %s, want %s", host, got, want)
		}
	}
}

// Since nats.go 1.56, one tls:// URL in SetServerPool turns TLS on for all servers. The next login must follow that, even
// if the guard has not copied the new list. With the race detector, the test also finds reads that lack nats.go's lock.
func TestSetServerPoolTurnsTLSOn(t *testing.T) {
	t.Parallel()
	plain := testenv.MustGet[*url.URL](t)(url.Parse(brokertest.Start(t).URL()))
	guarded := Option(Config{Heartbeat: heartbeat.Within(testenv.Patience)})
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(plain.String(), nats.Timeout(testenv.Patience), guarded))
	defer nc.Close()
	g := guardOf(nc)
	testenv.Eventually(t, "the server's version", func() bool { return Status(nc).ServerVersion != "" })
	target := search.Target{URL: plain, Address: plain.Host}
	var logins sync.WaitGroup
	logins.Go(func() { g.clientSpeaksFirst(plain) })
	logins.Go(func() { g.reconnectOptions(target) })
	testenv.Must(t, nc.SetServerPool([]string{plain.String(), "tls://" + plain.Host}))
	logins.Wait()
	if got := g.reconnectOptions(target).Secure; got != nc.Opts.Secure {
		t.Errorf("Secure is %v for the guard, and %v for nats.go", got, nc.Opts.Secure)
	}
}
