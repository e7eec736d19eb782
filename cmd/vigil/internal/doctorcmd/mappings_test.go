//go:build slow

package doctorcmd

import (
	"fmt"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

func TestDoctorTracesWeights(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a trace")
	s := startServer(t, "n1", accounts("", `mappings: {
		canary: [{destination: v1, weight: 95}, {destination: v2, weight: 5}]
		rare: [{destination: v2, weight: 10}], most: [{destination: v1, weight: 90}]
		both: [{destination: v1, weight: 50}], lossy: [{destination: lossy, weight: 90}]}`))
	received := subscribe(t, login(t, s, "app"), "v1", "rare", "both", "lossy")
	expect(t, "canary", as("app", s), critical, "v2, which has no subscriber")
	expect(t, "rare", as("app", s), critical, "v2, which has no subscriber")
	expect(t, "most", as("app", s), critical, "most, which has no subscriber")
	expect(t, "both", as("app", s), ok, "2 subscribers")
	expect(t, "lossy", as("app", s), warning, "a mapping dropped")
	if n := received(); n != 0 {
		t.Errorf("%d traced messages were delivered", n)
	}
}

func TestDoctorMappingsOfLeafNodes(t *testing.T) {
	t.Parallel()
	const remote, rules = `leafnodes {remotes: [{url: "nats://app:p@%s", account: %q}]}`, "\nmappings: {up: lost, old: new}"
	for account, conf := range map[string]string{"APP": accounts("", rules), "$G": rules} {
		t.Run(account, func(t *testing.T) {
			// Each leaf has its own hub. A leaf that stops with unread data resets its connection, and the doctor warns of that.
			address := fmt.Sprint("127.0.0.1:", testenv.Port(t))
			hub := startServer(t, "hub", fmt.Sprintf("leafnodes {listen: %q}", address)+accounts("", "mappings: {down: lost, old: new}"))
			atHub := login(t, hub, "app")
			up := subscribe(t, atHub, "up", "new", "plain")
			leaf := startServer(t, "shop"+account, fmt.Sprintf(remote, address, account)+conf)
			atLeaf := login(t, leaf, "app")
			down := subscribe(t, atLeaf, "down")
			awaitInterest(t, hub, leaf, atLeaf, "down")
			awaitInterest(t, leaf, hub, atHub, "up")
			if n := up() + down(); n != 0 {
				t.Fatalf("%d messages have arrived", n)
			}
			expect(t, "old", monitor(hub, leaf), ok, "")
			expect(t, "old", monitor(leaf, hub), ok, "")
			for _, flags := range []string{monitor(hub, leaf), monitor(leaf, hub), monitor(hub, leaf) + " --account APP"} {
				expect(t, "up", flags, unknown, "different mappings for up")
				expect(t, "down", flags, unknown, "different mappings for down")
				expect(t, "plain", flags, ok, "")
			}
		})
	}
}
