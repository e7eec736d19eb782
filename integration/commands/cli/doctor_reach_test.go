//go:build slow

package cli_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// The messages reach their subscribers through imports, a mapping and a gateway of nats-server.
func TestDoctorFollowsMessages(t *testing.T) {
	t.Parallel()
	startCluster := func(name string, remotes ...*server.RemoteGatewayOpts) *server.Server {
		file := filepath.Join(t.TempDir(), "nats.conf")
		conf := fmt.Sprintf(`server_name: %s, http: "127.0.0.1:-1", system_account: SYS
			accounts {
				SYS {users: [{user: admin, password: p}]}
				SVC {users: [{user: svc, password: p}], exports: [{service: "quote.*"}], imports: [{stream: {account: APP, subject: news}, prefix: app}]}
				APP {users: [{user: app, password: p}], exports: [{stream: news}], mappings: {old: orders},
					imports: [{service: {account: SVC, subject: "quote.*"}, to: "price.*"}]}
			}`, name)
		if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := server.ProcessConfigFile(file)
		if err != nil {
			t.Fatal(err)
		}
		o.Gateway = server.GatewayOpts{Name: name, Host: "127.0.0.1", Port: -1, Gateways: remotes}
		return natsserver.Start(t, *o)
	}
	here := startCluster("here")
	there := startCluster("there", &server.RemoteGatewayOpts{Name: "here", URLs: []*url.URL{{Scheme: "nats", Host: here.GatewayAddr().String()}}})
	connect := func(s *server.Server, user string, subjects ...string) *nats.Conn {
		nc, err := natsclient.Connect(s.ClientURL(), nats.UserInfo(user, "p"), nats.Name(user))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		for _, subject := range subjects {
			if _, err := nc.Subscribe(subject, func(m *nats.Msg) {
				if m.Reply == "" {
					t.Errorf("the doctor has sent a message to %s", m.Subject)
				}
				_ = m.Respond(nil) // the request below is repeated
			}); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.FlushTimeout(patience); err != nil {
			t.Fatal(err)
		}
		return nc
	}
	connect(here, "svc", "quote.tea", "app.news")
	connect(there, "app", "far")
	requester := connect(here, "app", "orders")
	testenv.Eventually(t, "a reply through the gateway", func() bool {
		_, err := requester.Request("far", nil, time.Second)
		return err == nil
	})

	monitor := []string{"--monitor=http://" + here.MonitorAddr().String(), "--account=APP"}
	admin := []string{"-s", here.ClientURL(), "--user=admin", "--password=p", "--account=APP", "--timeout=60s"}
	app := []string{"-s", here.ClientURL(), "--user=app", "--password=p", "--timeout=15s"}
	for _, tc := range []struct {
		subject string
		args    []string
		status  int
		want    string // in the output
	}{
		{"price.tea", monitor, 3, "the messages arrive in account SVC as quote.tea"}, // the other cluster is not seen
		{"price.tea", admin, 0, "there is a subscriber"},
		{"price.tea", app, 3, "the subscribers in account SVC"},
		{"price.milk", admin, 2, "there are no subscribers"},
		{"news", admin, 0, "the messages arrive in account SVC as app.news"},
		{"old", admin, 0, "a mapping in account APP changes the subject to orders"},
		{"old", app, 0, "there is a subscriber"},
		{"far", monitor, 3, "1 other cluster: there"},
		{"far", admin, 0, "there is a subscriber"},
		{"nothing", app, 2, "there are no subscribers"},
	} {
		if slices.Equal(tc.args, app) && !natsserver.AtLeast("2.11") { // an ordinary user needs traces to follow a message
			tc.status, tc.want = 3, "could not see whether the messages pass to another account"
		}
		t.Run(tc.subject, func(t *testing.T) {
			t.Parallel()
			c := start(t, nil, "", append([]string{"doctor", tc.subject}, tc.args...)...)
			<-c.ended
			if printed := c.stdout.String() + c.stderr.String(); c.status != tc.status || !strings.Contains(printed, tc.want) {
				t.Errorf("%v: status %d, want %d and %q in:\n%s", tc.args, c.status, tc.status, tc.want, printed)
			}
		})
	}
}
