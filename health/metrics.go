package health

//vigil:pure

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"vigil/connection"
	"vigil/health/internal/metric"
)

// metrics returns the metrics of all clients in the text format of Prometheus.
func metrics(reports []connection.Report) []byte {
	var out bytes.Buffer
	for _, f := range metric.Families(reports) {
		kind := "gauge"
		if f.IsCounter() {
			kind = "counter"
		}
		fmt.Fprintf(&out, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", f.Name, f.Help, kind)
		for _, s := range f.Samples {
			labels := make([]string, len(f.Labels))
			for i, name := range f.Labels {
				labels[i] = name + `="` + escapes.Replace(s.Labels[i]) + `"`
			}
			fmt.Fprintf(&out, "%s{%s} %s\n", f.Name, strings.Join(labels, ","), strconv.FormatFloat(s.Value, 'f', -1, 64))
		}
	}
	return out.Bytes()
}

// escapes escapes the value of a label.
var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
