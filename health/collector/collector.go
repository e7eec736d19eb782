// Package collector adds the metrics of Vigil's clients and of the guard to a registry of prometheus/client_golang:
//
//	prometheus.MustRegister(collector.New(sub, pub, guard.Client(nc)))
//
// The names, labels and values are the same as at /metrics of package health. Programs that do not import this package
// do not link Prometheus's library.
package collector

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"vigil/connection"
	"vigil/health/internal/metric"
)

// New returns a Collector that reads the metrics of the clients at each scrape. Goroutines can use it at the same time.
//
// Pass all clients in one call: a registry refuses a second Collector with the same metrics. To register several, give
// each another value of a label with [prometheus.WrapRegistererWith].
func New(clients ...connection.Reporter) prometheus.Collector {
	c := &collector{clients: slices.Clone(clients), descs: make(map[string]*prometheus.Desc)}
	for _, f := range metric.Families(nil) {
		c.descs[f.Name] = prometheus.NewDesc(f.Name, f.Help, f.Labels, nil)
	}
	return c
}

type collector struct {
	// Fixed after construction.
	clients []connection.Reporter
	descs   map[string]*prometheus.Desc // by the name of the metric
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	for _, f := range metric.Families(metric.Reports(c.clients)) {
		kind := prometheus.GaugeValue
		if f.IsCounter() {
			kind = prometheus.CounterValue
		}
		for _, s := range f.Samples {
			// It would panic for labels that do not match the Desc or are not UTF-8. Families returns no such labels.
			out <- prometheus.MustNewConstMetric(c.descs[f.Name], kind, s.Value, s.Labels...)
		}
	}
}
