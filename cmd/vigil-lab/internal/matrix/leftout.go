package matrix

import (
	"slices"
	"strings"

	"vigil/internal/lab"
)

// leftOut collects the faults and clients that a matrix does not try, for the report. Each reason has one line.
type leftOut struct {
	reasons []string            // in the order of their first use
	names   map[string][]string // the faults or clients of each reason
}

// add records that a fault or client is left out. reason completes a sentence that begins with the name.
func (l *leftOut) add(name, reason string) {
	if l.names == nil {
		l.names = make(map[string][]string)
	}
	if l.names[reason] == nil {
		l.reasons = append(l.reasons, reason)
	}
	if !slices.Contains(l.names[reason], name) {
		l.names[reason] = append(l.names[reason], name)
	}
}

// lines returns a line for each reason.
func (l *leftOut) lines() []string {
	var all []string
	for _, reason := range l.reasons {
		all = append(all, strings.Join(l.names[reason], ", ")+" "+reason)
	}
	return all
}

// whyNotAt returns the reason why a fault is not tried at a broker in an activity, or "" if the broker is no obstacle.
func (m Matrix) whyNotAt(broker string, k faultKind, a Activity) string {
	_, secured := lab.Plain(broker)
	bothChosen := m.Brokers != nil && m.Faults != nil
	switch {
	case broker == lab.NATSCluster && !k.sparesOtherServers() && !bothChosen:
		return "on nats-cluster, where a fault of a client or its link affects all servers alike: choose both --broker and --fault to try them"
	case secured && m.Brokers == nil && k.name != powerOffKind:
		return "on brokers with a login and TLS: choose --broker to try them"
	case secured && m.Brokers == nil && a != Receiving:
		return "on brokers with a login and TLS, unless clients receive: choose --broker to try them"
	}
	return ""
}

// whyNotIn returns the reason why a fault is not tried in an activity, or "" if the activity is no obstacle.
func (m Matrix) whyNotIn(k faultKind, a Activity) string {
	switch {
	case k.onlyActivity != "" && a != k.onlyActivity:
		return "unless clients are " + string(k.onlyActivity) + ": they need that activity"
	case k.name == "freeze" && a == Publishing:
		return "while clients publish: zero-window is the same fault"
	case (k.feedSize > 0 || k.name == "slow-reader") && a != Receiving:
		return "unless clients are receiving: they need that activity"
	case m.Activities == nil && a != Receiving && k.onlyActivity == "" && !k.allActivities:
		return "while clients are idle or publish: choose --activity to try them"
	}
	return ""
}

// whyNotWith returns the reason why a client is not tried with a broker, or "".
func whyNotWith(c lab.Contender, broker string) string {
	_, secured := lab.Plain(broker)
	switch {
	case c.Only != "" && c.Only != broker:
		return "on all brokers except " + c.Only
	case secured && c.Command != "":
		return "on brokers with a login and TLS: the lab cannot give certificates to your programs"
	}
	return ""
}
