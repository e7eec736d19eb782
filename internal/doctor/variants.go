package doctor

//vigil:pure

import (
	"fmt"
	"slices"

	subjects "vigil/internal/protocol/subject"
)

// This file compares the mappings of the servers. A server maps the messages from its clients and leaf connections. So
// if servers differ, the result depends on the publisher's server, which the doctor does not know.

// Destination is a new subject of a mapping.
type Destination struct {
	Subject string `json:"subject"`
	Weight  int    `json:"weight"`  // in percent; nats-server includes the weights of the earlier destinations
	Cluster string `json:"cluster"` // the mapping is only for this cluster; "" for all
}

// variant has the mappings of one server that apply to a subject.
type variant struct {
	server   string   // its label
	rules    []string // sorted; only for comparing
	subjects []string // the possible results
}

func newVariant(server string, mappings map[string][]Destination, published string) variant {
	v := variant{server: server}
	for from, destinations := range mappings {
		if !subjects.Overlap(from, published) {
			continue
		}
		for _, to := range destinations {
			subject, _ := rename(published, from, to.Subject)
			v.rules, v.subjects = append(v.rules, fmt.Sprint(from, to)), append(v.subjects, subject)
		}
	}
	slices.Sort(v.rules)
	slices.Sort(v.subjects)
	return v
}
