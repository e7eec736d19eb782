//go:build slow

package cli_test

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/auth"
	"vigil/broker"
	"vigil/internal/doctor"
	"vigil/internal/testenv/natsserver"
	"vigil/subscriber"
)

// The exit status and the report, for each source that the doctor can query.
func TestDoctor(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	monitor := "--monitor=http://" + b.MonitorAddr().String()
	app, system := server.NewAccount("APP"), server.NewAccount("SYS")
	nats := natsserver.Start(t, server.Options{Accounts: []*server.Account{app, system}, SystemAccount: "SYS", Users: []*server.User{
		{Username: "admin", Password: "p", Account: system},
		{Username: "blind", Password: "p", Account: app, Permissions: &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"orders.>"}}}},
		{Username: "app", Password: "p", Account: app},
		{Username: "narrow", Password: "p", Account: app, Permissions: &server.Permissions{Subscribe: &server.SubjectPermission{Allow: []string{"audit", "_INBOX.>"}}}},
	}}).ClientURL()
	for url, login := range map[string]auth.Method{b.URL(): nil, nats: auth.Password("app", "p")} {
		sub, err := subscriber.Connect(t.Context(), url, subscriber.Config{Name: "billing", AttemptTimeout: patience, Auth: login})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = sub.Close() }) // nothing is unsent
		if _, err := sub.Subscribe("orders.*"); err != nil {
			t.Fatal(err)
		}
		if err := sub.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	missing := filepath.Join(t.TempDir(), "missing")
	for _, tc := range []struct {
		name   string
		args   []string
		status int
		want   string // in the output
	}{
		{"monitoring of Vigil", []string{"orders.new", monitor}, 0, "OK        orders.new: there is a subscriber, and no problem was found"},
		{"no subscribers", []string{"orders", monitor}, 2, "CRITICAL  orders: there are no subscribers to orders"},
		{"a connection to Vigil", []string{"orders.new", "-s", b.URL()}, 0, "billing     alive"},
		{"a probe with a subscriber", []string{"orders.new", "-s", b.URL(), "--probe"}, 0, "all its subscribers receive it"},
		{"a probe without subscribers", []string{"orders", "-s", b.URL(), "--probe"}, 2, "reached no subscriber"},
		{"a user of nats-server", []string{"orders.new", "-s", nats, "--user=app", "--password=p"}, 0, "not seen: accounts other than APP"},
		{"the system account", []string{"orders.new", "-s", nats, "--user=admin", "--password=p"}, 0, "billing     quiet"},
		{"a user without permission for monitoring requests", []string{"orders.new", "-s", nats, "--user=blind", "--password=p"}, 3, "the doctor could not see the subscribers"},
		{"a user without permission to subscribe", []string{"orders.new", "-s", nats, "--user=narrow", "--password=p"}, 2, "user narrow has no permission to subscribe"},
		{"the port for clients as monitoring", []string{"orders.new", "--monitor", strings.TrimPrefix(b.URL(), "nats://")}, 3, "monitoring"},
		{"a broker that has just started", []string{"orders", monitor}, 2, "started or restarted"},
		{"a user who cannot see restarts", []string{"orders.new", "-s", nats, "--user=app", "--password=p"}, 0, "not seen: whether the server has restarted"},
		{"a text that controls a terminal", []string{"audit\u009b\u202e", monitor, "--json"}, 2, `"subject":"audit\u009b\u202e"`},
		{"a missing credentials file", []string{"orders.new", "-s", nats, "--creds", missing}, 3, missing},
		{"a missing CA for the monitoring", []string{"orders.new", monitor, "--tlsca", missing}, 3, missing},
		{"an invalid monitoring URL", []string{"orders.new", monitor + ",ftp://n2"}, 3, "want a URL"},
		{"an invalid inbox prefix", []string{"orders.new", "-s", b.URL(), "--inbox-prefix=a.*"}, 3, "--inbox-prefix"},
		{"a wrong password", []string{"orders.new", "-s", nats, "--user=app", "--password=wrong"}, 3, "not authorized"},
		{"two subjects", []string{"a", "b"}, 3, "doctor"},
		{"a probe to a wildcard subject", []string{"orders.*", "--probe"}, 3, "wildcard"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := start(t, nil, "", append([]string{"doctor"}, tc.args...)...)
			<-c.ended
			if printed := c.stdout.String() + c.stderr.String(); c.status != tc.status || !strings.Contains(printed, tc.want) {
				t.Errorf("status %d, want %d and %q in:\n%s", c.status, tc.status, tc.want, printed)
			}
		})
	}
	t.Run("a server that stops meanwhile", func(t *testing.T) {
		t.Parallel()
		b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort})
		if err != nil {
			t.Fatal(err)
		}
		args := []string{"doctor", "orders.new", "--watch", "--interval=10ms"}
		connected := start(t, nil, "", append(args, "-s", b.URL())...)
		monitored := start(t, nil, "", append(args, "--monitor=http://"+b.MonitorAddr().String())...)
		connected.stdout.awaitText(t, "there are no subscribers")
		monitored.stdout.awaitText(t, "there are no subscribers")
		if err := b.Shutdown(context.Background()); err != nil {
			t.Fatal(err)
		}
		connected.stdout.awaitText(t, "CRITICAL  orders.new: lost the connection to "+b.URL()+": ")
		monitored.stdout.awaitText(t, "WARNING   orders.new: monitoring http://"+b.MonitorAddr().String()+": connection refused")
	})
	t.Run("repeated reports as JSON", func(t *testing.T) {
		t.Parallel()
		c := start(t, nil, "", "doctor", "orders.new", monitor, "--watch", "--interval=10ms", "--json")
		c.stdout.awaitText(t, "\n{")
		line, _, _ := strings.Cut(c.stdout.String(), "\n")
		var r doctor.Report
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Status != doctor.Note || len(r.Subscribers) != 1 {
			t.Errorf("%v in %s", err, line)
		}
	})
}
