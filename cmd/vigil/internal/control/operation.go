package control

import (
	"context"
	"net/http"
	"slices"
	"time"

	"vigil/internal/testkit/faultproxy"
)

// operation is one operation of the API.
type operation struct {
	method, path string
	summary      string
	// keys are the keys that a request may have, in its body or, with GET, in its query.
	// required are the keys that it must have.
	keys, required []string
	// result is an example of the response. If text is set, the response is plain text instead.
	result any
	text   bool
	run    func(ctx context.Context, s *Server, r *request) (any, error)
}

// scope returns the connections that the request selects: one connection, the connections of one client,
// or all.
func (r *request) scope() faultproxy.Scope {
	switch {
	case r.Connection != 0:
		return faultproxy.Numbered(r.Connection)
	case r.Client != "":
		return faultproxy.Named(r.Client)
	}
	return faultproxy.Scope{}
}

// scopeKeys are the keys that select connections.
var scopeKeys = []string{"client", "connection"}

// emptyResult is the response of operations without a result.
type emptyResult struct{}

// faultOperation returns an operation that begins or ends a fault, for the whole broker or for some
// connections.
func faultOperation(path, summary string, keys, required []string, run func(p *faultproxy.Proxy, r *request) error) operation {
	return operation{
		method: http.MethodPost, path: path, summary: summary,
		keys: append(slices.Clone(scopeKeys), keys...), required: required, result: emptyResult{},
		run: func(_ context.Context, s *Server, r *request) (any, error) { return emptyResult{}, run(s.proxy, r) },
	}
}

// brokerOperation returns an operation that is only possible for the whole broker.
func brokerOperation(path, summary string, run func(p *faultproxy.Proxy) error) operation {
	return operation{
		method: http.MethodPost, path: path, summary: summary, result: emptyResult{},
		run: func(_ context.Context, s *Server, _ *request) (any, error) { return emptyResult{}, run(s.proxy) },
	}
}

// waitOperation returns an operation that may wait. Its request can have the key within, the timeout.
func waitOperation(path, summary string, keys, required []string, result any, run func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error)) operation {
	return operation{
		method: http.MethodPost, path: path, summary: summary,
		keys: append([]string{"within"}, keys...), required: required, result: result,
		run: func(ctx context.Context, s *Server, r *request) (any, error) {
			within := time.Duration(r.Within)
			if within == 0 {
				within = defaultWithin
			}
			ctx, cancel := faultproxy.WithTimeout(ctx, within)
			defer cancel()
			return run(ctx, s.proxy, r)
		},
	}
}

// textOperation returns an operation with a plain text response.
func textOperation(path, summary string, keys []string, run func(s *Server, r *request) (string, error)) operation {
	return operation{
		method: http.MethodGet, path: path, summary: summary, keys: keys, text: true,
		run: func(_ context.Context, s *Server, r *request) (any, error) { return run(s, r) },
	}
}
