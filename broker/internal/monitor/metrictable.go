package monitor

import (
	"bytes"
	"fmt"
	"strconv"
)

type metric struct {
	name  string
	value float64
}

// metricTable collects metrics up to a size limit, and groups them by name: Prometheus requires all
// lines of one metric to be consecutive.
type metricTable struct {
	names []string
	lines map[string]*bytes.Buffer // by name
	space answerSpace
	// omitted counts the calls of add for which there was no space.
	omitted int
}

// newMetricTable returns a table for size bytes, apart from the lines with "# TYPE".
func newMetricTable(size int) *metricTable {
	return &metricTable{lines: make(map[string]*bytes.Buffer), space: answerSpace(size)}
}

func (t *metricTable) isFull() bool { return t.space <= 0 }

// add adds all metrics of one object, such as a consumer, or none of them.
func (t *metricTable) add(prefix, labels string, metrics []metric) {
	// The size must not depend on the values. Otherwise the last objects would be missing in only some answers.
	const longestValue = len("{} -1.2345678901234567e+100\n")
	size := 0
	for _, m := range metrics {
		size += len(prefix) + len(m.name) + len(labels) + longestValue
	}
	if !t.space.reserve(size) {
		t.omitted++
		return
	}
	for _, m := range metrics {
		name := prefix + m.name
		if t.lines[name] == nil {
			t.names = append(t.names, name)
			t.lines[name] = new(bytes.Buffer)
		}
		fmt.Fprintf(t.lines[name], "%s{%s} %s\n", name, labels, strconv.FormatFloat(m.value, 'g', -1, 64))
	}
}

func (t *metricTable) write(out *bytes.Buffer) {
	for _, name := range t.names {
		fmt.Fprintf(out, "# TYPE %s gauge\n", name)
		out.Write(t.lines[name].Bytes())
	}
}
