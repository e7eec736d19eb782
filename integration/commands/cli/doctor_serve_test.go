//go:build slow

package cli_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/auth"
	"vigil/internal/doctor"
	"vigil/internal/testenv/natsserver"
	"vigil/subscriber"
)

// The page shows the clients of a nats-server, from its monitoring or over a connection.
func TestDoctorServes(t *testing.T) {
	t.Parallel()
	app := server.NewAccount("APP")
	nats := natsserver.Start(t, server.Options{HTTPHost: "127.0.0.1", HTTPPort: server.RANDOM_PORT, Accounts: []*server.Account{app},
		Users: []*server.User{{Username: "app", Password: "p", Account: app}}})
	sub, err := subscriber.Connect(t.Context(), nats.ClientURL(), subscriber.Config{Name: "billing", AttemptTimeout: patience, Auth: auth.Password("app", "p")})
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
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for name, args := range map[string][]string{
		"monitoring":   {"--serve", "127.0.0.1:0", "--monitor=http://" + nats.MonitorAddr().String()},
		"a connection": {"--serve=127.0.0.1:0", "-s", nats.ClientURL(), "--user=app", "--password=p"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, nil, "", append([]string{"doctor"}, args...)...)
			c.stdout.awaitText(t, "\n")
			url := strings.TrimSpace(c.stdout.String())
			var o doctor.Overview
			for _, host := range []string{"", "stranger.example"} {
				r, err := http.NewRequestWithContext(t.Context(), "GET", url+"/status.json?q=orders.new", nil)
				if err != nil {
					t.Fatal(err)
				}
				r.Host = host
				answer, err := client.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				if host != "" {
					if answer.StatusCode != http.StatusMisdirectedRequest {
						t.Errorf("asked as %s: %s", host, answer.Status)
					}
				} else if err := json.NewDecoder(answer.Body).Decode(&o); err != nil || answer.StatusCode != http.StatusOK {
					t.Errorf("%s, %v", answer.Status, err)
				}
				_ = answer.Body.Close()
			}
			if len(o.Clients) != 1 || o.Clients[0].Name != "billing" || o.Clients[0].Account != "APP" || len(o.Servers) != 1 {
				t.Errorf("%+v", o)
			}
		})
	}
}
