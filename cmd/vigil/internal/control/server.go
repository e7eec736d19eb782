package control

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"vigil/internal/testkit/faultproxy"
)

const (
	// maxBody is the maximum size of a request's body, in bytes. A message of the default maximum
	// size fits, even if all its bytes are escaped in JSON.
	maxBody = 8 << 20
	// maxRequests is the maximum number of concurrent requests, including those that wait.
	maxRequests = 256
	// readTimeout is the timeout for reading a request.
	readTimeout = 10 * time.Second
)

// openapi describes the operations. The tests generate it.
//
//go:embed openapi.json
var openapi []byte

// Server handles requests for one broker. Create it with New. It may be used concurrently.
type Server struct {
	proxy *faultproxy.Proxy
	ca    string // the certificate of the authority, in PEM; "" without TLS
	mux   *http.ServeMux
	slots chan struct{} // has an element for each request that is being handled
}

// New returns a server for the broker behind p. ca is the certificate of the authority that signed the
// broker's certificate, in PEM; it is "" without TLS.
func New(p *faultproxy.Proxy, ca string) *Server {
	s := &Server{proxy: p, ca: ca, mux: http.NewServeMux(), slots: make(chan struct{}, maxRequests)}
	for i := range operations {
		op := &operations[i]
		s.mux.HandleFunc(op.method+" "+op.path, func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, op) })
	}
	s.mux.HandleFunc("/", serveUnknownPath)
	s.mux.HandleFunc("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openapi) // fails only if the client has gone
	})
	return s
}

// serveUnknownPath handles a request for an unknown path or with a wrong method.
func serveUnknownPath(w http.ResponseWriter, r *http.Request) {
	allowed := ""
	if r.URL.Path == "/openapi.json" {
		allowed = http.MethodGet
	}
	for i := range operations {
		if operations[i].path == r.URL.Path {
			allowed = operations[i].method
		}
	}
	if allowed != "" {
		w.Header().Set("Allow", allowed)
		writeError(w, http.StatusMethodNotAllowed, fmt.Errorf("%s needs the method %s, not %s", r.URL.Path, allowed, r.Method))
		return
	}
	writeError(w, http.StatusNotFound, fmt.Errorf("there is no %s; see /openapi.json for the API", r.URL.Path))
}

// ServeHTTP handles a request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Origin") != "" || !isLocalHost(r.Host) {
		writeError(w, http.StatusForbidden, errors.New("requests from web pages, or for a host name other than localhost, are refused"))
		return
	}
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		writeError(w, http.StatusServiceUnavailable, fmt.Errorf("%d requests are being served", maxRequests))
		return
	}
	s.mux.ServeHTTP(w, r)
}

// isLocalHost reports whether a request was for localhost or an IP address. Any other host name may
// belong to a web page whose DNS server returns the address of this machine (DNS rebinding).
func isLocalHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return host == "localhost" || net.ParseIP(strings.Trim(host, "[]")) != nil
}

// serve runs an operation and writes its response.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, op *operation) {
	req, err := op.read(w, r)
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	result, err := op.run(r.Context(), s, req)
	switch {
	case err != nil:
		writeError(w, http.StatusConflict, req.withFieldName(err))
	case op.text:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = fmt.Fprintln(w, result)
	default:
		writeJSON(w, http.StatusOK, result)
	}
}

// failure is the response after an error. Brief and Timeline are set if a wait took too long, or if a
// message was not delivered.
type failure struct {
	Error    string `json:"error"`
	Field    string `json:"field,omitempty"`    // the key of the request that is wrong
	Brief    string `json:"story,omitempty"`    // the events since the last fault
	Timeline string `json:"timeline,omitempty"` // all events
}

func writeError(w http.ResponseWriter, status int, err error) {
	f := failure{Error: err.Error()}
	if wrong, ok := errors.AsType[*fieldError](err); ok {
		f.Field = wrong.field
	}
	if late, ok := errors.AsType[*faultproxy.WaitError](err); ok {
		f.Error, f.Brief, f.Timeline = late.Text, late.Brief, late.Timeline
	}
	writeJSON(w, status, f)
}

func writeJSON(w http.ResponseWriter, status int, result any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(result) // fails only if the client has gone
}

// Serve handles the requests on l until ctx is done. Waiting requests then fail.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		MaxHeaderBytes:    16 << 10,
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("control: %w", err)
	}
	return nil
}
