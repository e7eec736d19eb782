package health

//vigil:pure

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"vigil/connection"
)

// metricPrefix is the prefix of all metric names.
const metricPrefix = "vigil_client_"

// clientMetrics are the metrics that each client has once. Names that end in _total are counters.
var clientMetrics = []struct {
	name, help string
	value      func(r connection.Report) float64
	appliesTo  func(r connection.Report) bool // whether a client has the metric; nil if all have it
}{
	{name: "connected", help: "1 while the broker answers, else 0.", value: connected},
	{name: "deaf_for_seconds", help: "Time since the last data from the broker, while it does not answer; else 0.", value: deafFor},
	{name: "deaf_seconds_total", help: "Total time without a connection, after the first connection.",
		value: func(r connection.Report) float64 { return r.Deaf.Seconds() }},
	{name: "suspicions_total", help: "How often the broker did not answer in time.",
		value: func(r connection.Report) float64 { return float64(r.Suspicions) }},
	{name: "reconnects_total", help: "Lost connections that were replaced by another one.",
		value: func(r connection.Report) float64 { return float64(r.Stats.Reconnects) }},
	{name: "protected", help: "1 while a second server brings the messages of all subscriptions with Redundant, too; else 0.",
		appliesTo: hasRedundant, value: protected},
	{name: "second_lines_total", help: "Connections on which the client has subscribed while another one was still open.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Stats.SecondLines) }},
	{name: "round_trip_seconds", help: "How long the broker took to answer the last PING.",
		value: func(r connection.Report) float64 { return r.Status.RTT.Seconds() }},
	{name: "received_messages_total", help: "Messages received.",
		value: func(r connection.Report) float64 { return float64(r.Stats.InMessages) }},
	{name: "received_bytes_total", help: "Bytes received.",
		value: func(r connection.Report) float64 { return float64(r.Stats.InBytes) }},
	{name: "sent_messages_total", help: "Messages accepted for sending.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Stats.OutMessages) }},
	{name: "sent_bytes_total", help: "Bytes of the messages accepted for sending.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Stats.OutBytes) }},
	{name: "pending_messages", help: "Messages received that wait for the program.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Pending) }},
	{name: "queued_messages", help: "Messages that wait to be sent.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Status.Queued.Messages) }},
	{name: "dropped_messages_total", help: "Messages dropped here, because too many waited, or for too long.",
		value: func(r connection.Report) float64 { return float64(r.Overflowed + r.Stats.Dropped.Messages) }},
	{name: "server_errors_total", help: "Errors that the broker reported, such as a message that is not allowed.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Stats.ServerErrors) }},
	{name: "unconfirmed_messages_total", help: "Messages sent on connections that were lost, and never confirmed.", appliesTo: isNotGuard,
		value: func(r connection.Report) float64 { return float64(r.Stats.Unconfirmed.Messages) }},
	{name: "unconfirmed_bytes_total", help: "Bytes sent on connections that were lost, and never confirmed.",
		value: func(r connection.Report) float64 { return float64(r.Stats.Unconfirmed.Bytes) }},
}

// isNotGuard reports whether a client is Vigil's own, and not a connection of nats.go that package guard watches.
func isNotGuard(r connection.Report) bool { return r.Client != "guard" }

// protected returns 1 if the client's subscriptions with subscriber.Redundant are protected, else 0.
func protected(r connection.Report) float64 {
	if r.Status.Protection == connection.Protected {
		return 1
	}
	return 0
}

// connected returns 1 if the client is connected and the broker answers, else 0. It is also 0 while JetStream is away.
func connected(r connection.Report) float64 {
	if _, deaf := r.Status.Deaf(); deaf {
		return 0
	}
	return 1
}

// metrics returns the metrics of all clients in the text format of Prometheus.
func metrics(reports []connection.Report) []byte {
	var out bytes.Buffer
	declare := func(name, help string) {
		kind := "gauge"
		if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		fmt.Fprintf(&out, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", metricPrefix+name, help, kind)
	}
	write := func(name, labels string, value float64) {
		fmt.Fprintf(&out, "%s{%s} %s\n", metricPrefix+name, labels, strconv.FormatFloat(value, 'f', -1, 64))
	}
	labels := labelsOf(reports)
	for _, m := range clientMetrics {
		declare(m.name, m.help)
		for i, r := range reports {
			if m.appliesTo == nil || m.appliesTo(r) {
				write(m.name, labels[i], m.value(r))
			}
		}
	}
	declare("losses_total", "Connections lost, by cause.")
	for i, r := range reports {
		for _, cause := range slices.Sorted(maps.Keys(r.Losses)) {
			write("losses_total", labels[i]+",cause="+labelValue(cause.Key()), float64(r.Losses[cause]))
		}
	}
	return out.Bytes()
}

// labelsOf returns the labels of each client, such as client="publisher",name="a". Prometheus
// refuses duplicates, so the second client with the name "a" gets the name "a 2".
func labelsOf(reports []connection.Report) []string {
	var all []string
	for _, r := range reports {
		labels := "client=" + labelValue(r.Client) + ",name=" + labelValue(r.Name)
		for n := 2; slices.Contains(all, labels); n++ {
			labels = "client=" + labelValue(r.Client) + ",name=" + labelValue(strings.TrimSpace(fmt.Sprint(r.Name, " ", n)))
		}
		all = append(all, labels)
	}
	return all
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// labelValue returns a label's value in quotes.
func labelValue(value string) string {
	return `"` + escapes.Replace(strings.ToValidUTF8(value, "�")) + `"`
}
