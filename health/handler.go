// Package health answers health checks, for example those of Kubernetes, and provides metrics for
// Prometheus. One line serves both for all NATS connections of a program:
//
//	http.Handle("/", health.Handler(sub, pub))
//
// sub is a *subscriber.Subscriber and pub a *publisher.Publisher. For a connection of nats.go that
// package guard watches, pass guard.Client(nc).
//
//	path          response
//	/readyz       200 if messages arrive and can be sent; 503 if a connection is lost, if its
//	              broker does not answer, or if a subscription cannot read its stream
//	/livez        200 even if a connection is lost, since the client reconnects by itself; 503 only
//	              if a client has stopped reconnecting
//	/protectedz   as /readyz, but also 503 while a subscription with subscriber.Redundant depends
//	              on one server
//	/metrics      for Prometheus, in its text format
//
// /readyz fails even if a second server still delivers, because the program cannot publish.
//
// The responses of the three checks are JSON. They have each client's state, and after a loss
// deaf_since, cause and reason. Subscriptions with Redundant add protection (pending, protected or
// unprotected), protection_reason, and the URL second_line.
//
// Use /livez for a liveness probe: with /readyz, Kubernetes would restart every pod when the broker
// is down. Use /protectedz for monitoring, not for a probe: when one server fails, it can fail in
// all pods, although they receive every message.
//
// The handler uses only the last element of the path, so it works below any path:
//
//	http.Handle("/nats/", health.Handler(sub, pub)) // /nats/readyz
//
// If the program has a registry of prometheus/client_golang, use package [vigil/health/collector]
// for the metrics.
//
// It shows the names of brokers and clients, and no credentials.
package health

import (
	"encoding/json"
	"net/http"
	"path"

	"vigil/connection"
	"vigil/health/internal/metric"
)

// Handler returns a handler that serves readyz, livez, protectedz and metrics of the clients, as the
// package comment describes. Pass only clients that stay open. A closed one counts as deaf (it misses
// messages), so readyz fails.
func Handler(clients ...connection.Reporter) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD", http.StatusMethodNotAllowed)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		switch path.Base(r.URL.Path) {
		case "readyz":
			writeCheck(w, readiness(metric.Reports(clients)))
		case "livez":
			writeCheck(w, liveness(metric.Reports(clients)))
		case "protectedz":
			writeCheck(w, protection(metric.Reports(clients)))
		case "metrics":
			w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
			_, _ = w.Write(metrics(metric.Reports(clients))) // fails only if the HTTP caller has disconnected
		default:
			http.Error(w, "not found: use readyz, livez, protectedz or metrics", http.StatusNotFound)
		}
	})
}

// writeCheck writes the response to a health check.
func writeCheck(w http.ResponseWriter, c response) {
	w.Header().Set("Content-Type", "application/json")
	if c.Status != statusOK {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	_ = encoder.Encode(c) // fails only if the HTTP caller has disconnected
}
