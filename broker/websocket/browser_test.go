//go:build slow

package websocket_test

import (
	"context"
	_ "embed"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

//go:embed testdata/browser.html
var page string

// The official JavaScript client publishes and subscribes in a browser.
func TestBrowser(t *testing.T) {
	result := make(chan string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) })
	mux.HandleFunc("/said", func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		result <- string(text)
	})
	pages := httptest.NewServer(mux)
	defer pages.Close()
	_, addr := start(t, broker.Config{}, websocket.Config{AllowedOrigins: []string{pages.URL}, Compression: true})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	browser := testenv.Browser(ctx, t, pages.URL+"/?"+addr, "--remote-debugging-port=0") // which keeps it open

	client, err := natsjs.Install(t.Context())
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("SKIP: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	mux.Handle("/node_modules/", http.FileServer(http.Dir(client)))
	if err := browser.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-result:
		if want := "received hello from a browser"; got != want {
			t.Errorf("the page says %q, want %q", got, want)
		}
	case <-time.After(2 * time.Minute): // on a busy machine the browser starts for half of one
		t.Error("the page says nothing")
	}
	cancel()
	_ = browser.Wait() // which was ended
}
