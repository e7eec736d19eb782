package conformance

import (
	"cmp"
	"io"
	"net/http"
	"testing"

	"vigil/broker"
	"vigil/internal/testenv"
)

// monitorClient sends requests to the monitoring port of a broker.
type monitorClient struct {
	t    *testing.T
	base string
}

func startMonitored(t *testing.T, cfg broker.Config) (*broker.Broker, monitorClient) {
	t.Helper()
	cfg.MonitorPort = cmp.Or(cfg.MonitorPort, broker.RandomPort)
	b := start(t, cfg)
	return b, monitorClient{t, "http://" + b.MonitorAddr().String()}
}

// get returns the answer to a GET request. Each request has its own connection, so none is open at
// the end of the test.
func (m monitorClient) get(path string) (*http.Response, []byte) { return m.ask(http.MethodGet, path) }

func (m monitorClient) ask(method, path string) (*http.Response, []byte) {
	m.t.Helper()
	request, err := http.NewRequestWithContext(m.t.Context(), method, m.base+path, nil)
	testenv.Must(m.t, err)
	request.Close = true
	answer, err := http.DefaultClient.Do(request)
	testenv.Must(m.t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	testenv.Must(m.t, err)
	return answer, body
}
