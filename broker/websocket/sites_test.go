//go:build slow

package websocket_test

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
)

// sitesPage tries the WebSocket and the monitoring, posts the results, and opens the page that the answer names.
//
//go:embed testdata/sites.html
var sitesPage string

// Without a login, only the pages of this machine and of invited sites can use the broker.
func TestPagesOfOtherSitesInABrowser(t *testing.T) {
	type results struct{ WebSocket, Monitoring string }
	posted, nextPage := make(chan results, 1), make(chan string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, sitesPage) })
	mux.HandleFunc("/results", func(w http.ResponseWriter, r *http.Request) {
		var got results
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil {
			t.Error(err)
		}
		posted <- got
		_, _ = io.WriteString(w, <-nextPage)
	})
	pages := httptest.NewServer(mux)
	defer pages.Close()
	defer close(nextPage)
	site := func(host string) string { return strings.Replace(pages.URL, "127.0.0.1", host, 1) }
	startBroker := func(monitorHost string, origins ...string) (query string) {
		cfg := broker.Config{LocalOnly: broker.Ports{WebSocket: true}, MonitorHost: monitorHost, MonitorPort: broker.RandomPort}
		b, addr := start(t, cfg, websocket.Config{AllowedOrigins: origins})
		return fmt.Sprintf("/?websocket=%s&monitoring=127.0.0.1:%d", addr, b.MonitorAddr().Port)
	}
	private, inviting := startBroker("127.0.0.1"), startBroker("0.0.0.0", site("shop.test"))
	served := results{"PONG", `"server_id"`}
	visits := []struct {
		page string
		want results
	}{
		{site("other.test") + private, results{"name the site in websocket { allowed_origins", `write http: "0.0.0.0:`}},
		{site("127.0.0.1") + private, served},
		{site("shop.test") + inviting, served},
		{site("other.test") + inviting, results{"closed", served.Monitoring}}, // a named address opens monitoring to all
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	browser := testenv.Browser(ctx, t, visits[0].page, "--remote-debugging-port=0", // which keeps it open
		"--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
	testenv.Must(t, browser.Start())
	defer func() {
		cancel()
		_ = browser.Wait() // an error, because cancel has killed it
	}()
	for i, visit := range visits {
		if i > 0 {
			nextPage <- visit.page
		}
		select {
		case got := <-posted:
			if !strings.Contains(got.WebSocket, visit.want.WebSocket) || !strings.Contains(got.Monitoring, visit.want.Monitoring) {
				t.Errorf("%s: got %.200q, want %q", visit.page, got, visit.want)
			}
		case <-time.After(2 * time.Minute): // on a busy machine, the browser needs half a minute to start
			t.Fatalf("%s has posted no results", visit.page)
		}
	}
}
