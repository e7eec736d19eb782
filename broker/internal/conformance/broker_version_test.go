//go:build slow

package conformance

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/internal/base/buildinfo"
	"vigil/internal/testenv"
)

func TestMonitorShowsBothVersions(t *testing.T) {
	b, _ := startMonitored(t, broker.Config{})
	own := `"` + buildinfo.Version() + `"`
	for path, wanted := range map[string][]string{
		"/varz":        {`"vigil_version":` + own, `"version":"` + broker.Version},
		"/status.json": {`"vigil_version":` + own, `"version":"` + broker.Version},
		"/metrics":     {"\nvigil_broker_build_info{version=" + own + "}1\n", `value="` + broker.Version},
	} {
		answer := testenv.MustGet[*http.Response](t)(http.Get("http://" + b.MonitorAddr().String() + path))
		body := testenv.MustGet[[]byte](t)(io.ReadAll(answer.Body))
		answer.Body.Close()
		for _, want := range wanted {
			if !strings.Contains(strings.ReplaceAll(string(body), " ", ""), want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
	}
}
