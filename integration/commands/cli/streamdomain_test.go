//go:build slow

package cli_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// startInDomain starts a nats-server with the stream S, which holds the subject DOMAIN.>.
func startInDomain(t *testing.T, domain, leafNodes string) (*server.Server, jetstream.JetStream) {
	conf := fmt.Sprintf("server_name: %s\njetstream {store_dir: %q, domain: %[1]s}\nleafnodes {%[3]s}", domain, t.TempDir(), leafNodes)
	options := testenv.MustGet[*server.Options](t)(server.ProcessConfigFile(writeConf(t, filepath.Join(t.TempDir(), "conf"), conf)))
	s := natsserver.Start(t, *options)
	js := streamsOf(t, s.ClientURL())
	t.Cleanup(js.Conn().Close)
	createStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{domain + ".>"}})
	return s, js
}

// contextFlag returns the flag for a context with this server and one more setting.
func contextFlag(t *testing.T, url, key, value string) string {
	return "--context=" + writeConf(t, filepath.Join(t.TempDir(), "c.json"), fmt.Sprintf(`{"url": %q, %q: %q}`, url, key, value))
}

func TestStreamCommandsInAnotherDomain(t *testing.T) {
	t.Parallel()
	hubServer, hub := startInDomain(t, "hub", `listen: "127.0.0.1:-1"`)
	port := testenv.MustGet[*server.Varz](t)(hubServer.Varz(nil)).LeafNode.Port
	leafServer, leaf := startInDomain(t, "leaf", fmt.Sprintf(`remotes: [{url: "nats://127.0.0.1:%d"}]`, port))
	url := leafServer.ClientURL()
	testenv.Eventually(t, "the hub's interest", func() bool {
		account := leafServer.GlobalAccount()
		return account.SubscriptionInterest("hub.a") && account.SubscriptionInterest("$JS.hub.API.INFO")
	})
	inHub := contextFlag(t, url, "jetstream_domain", "hub")
	for _, c := range []struct{ args, want string }{
		{"stream ls", "hub.>"},
		{"stream ls --js-domain leaf", "leaf.>"},
		{"stream add NEW --subjects new", "NEW"},
		{"pub -J hub.a x --count 3", ""},
		{"sub hub.> --all --count 3 --json", `"sequence":3`},
		{"sub --stream S --all --durable d --wait 100ms", "[hub.a] x"},
		{"stream info S --json", `"name":"d"`},
	} {
		got, _ := run(t, 0, append(strings.Fields(c.args), inHub)...)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: printed %q, want %q", c.args, got, c.want)
		}
	}
	for _, command := range []string{"pub -J typo x", "sub typo --all"} {
		_, got := run(t, 1, append(strings.Fields(command), inHub)...)
		if strings.Contains(got, "streams hold") {
			t.Errorf("%s has listed the streams over the leaf connection: %q", command, got)
		}
	}
	const noDomain = "no JetStream answers in the domain none"
	wantFailures(t, 1, inHub, map[string]string{
		"stream rm S -f --js-domain none":            noDomain,
		"stream add S --subjects s --js-domain none": noDomain,
		"move S --to " + url:                         "the broker: the context has jetstream_domain",
	})
	wantFailures(t, 1, "--server="+url, map[string]string{"pub -J other x": `Only the JetStream domain "leaf" was checked`})
	run(t, 0, "stream", "rm", "S", "-f", inHub)
	testenv.MustGet[jetstream.Stream](t)(leaf.Stream(t.Context(), "S"))
	testenv.MustGet[jetstream.Stream](t)(hub.Stream(t.Context(), "NEW"))
	if _, err := hub.Stream(t.Context(), "S"); err == nil {
		t.Error("the hub still has its stream")
	}
}

func TestStreamCommandsRefuseAnUnusableContext(t *testing.T) {
	withOrders(t, func(t *testing.T, flag string, js jetstream.JetStream) {
		url := strings.TrimPrefix(flag, "--server=")
		const prefix, noDomain = "jetstream_api_prefix", "no JetStream answers in the domain none"
		withPrefix, withDomain := contextFlag(t, url, prefix, "OTHER.API"), contextFlag(t, url, "jetstream_domain", "none")
		wantFailures(t, 1, withPrefix, map[string]string{
			"stream rm ORDERS -f": prefix, "pub -J orders.1 x": prefix, "sub orders.> --all": prefix, "move ORDERS --to " + url: prefix,
		})
		wantFailures(t, 1, withDomain, map[string]string{"stream ls": noDomain, "sub orders.> --all": noDomain, "pub -J other x": noDomain})
		wantFailures(t, 2, flag, map[string]string{"stream rm ORDERS -f --js-domain=": "is empty", "stream ls --js-domain a.b": "want a name"})
		_, complaint := run(t, 1, "move", "ORDERS", flag, strings.Replace(withDomain, "--", "--to-", 1))
		if !strings.Contains(complaint, "(--to-context): the context has jetstream_domain") {
			t.Errorf("vigil move printed %q", complaint)
		}
		testenv.MustGet[jetstream.Stream](t)(js.Stream(t.Context(), "ORDERS"))
		for _, context := range []string{withPrefix, withDomain} {
			run(t, 0, "pub", "plain", "x", context)
			run(t, 0, "sub", "plain", "--wait=1ms", context)
		}
	})
}
