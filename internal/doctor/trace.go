package doctor

//vigil:pure

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
)

// Trace is a server's answer to the question where a message to the subject would go. The server does not
// deliver that message. Any user who may publish to the subject can ask, from nats-server 2.11 on.
type Trace struct {
	IsMapped  bool     // a mapping has matched, even if it has kept the subject
	MappedTo  string   // the subject after a mapping; "" without one, or if it has dropped the message
	Receivers []string // each completes "the doctor could not see …"

	serverID, serverName, cluster string // of the server that has traced the message
	account                       string // of the publisher

	routes        []string // names of the peers that would get it
	leafs         []string // names of the leaf nodes and hubs that would get it
	queues        []string // groups with a member at this server that would get it
	denied        []uint64 // clients whose permissions deny it
	leavesCluster bool     // a gateway or leaf connection would get it
	imported      string   // one of the Receivers that is in another account, or ""
}

// isDropped reports whether a mapping has dropped the message.
func (t *Trace) isDropped() bool { return t.IsMapped && t.MappedTo == "" }

// TraceFailure is the reason for a missing trace.
type TraceFailure struct {
	Cause   TraceCause
	Text    string // with the address or the subject
	Address string // "" unless another server than the doctor's own was tried
}

// TraceCause selects the remedy for a [TraceFailure].
type TraceCause int

// Causes of a missing trace.
const (
	TraceWildcard TraceCause = iota
	TraceForbidden
	TraceUnsupported
	TraceLoginRefused
	TraceTooManyServers
	TraceUnanswered
	TraceUnreachable
	traceNoAddress
	traceNotOnPage
)

// Tracing has the results of the traces at all servers.
type Tracing struct {
	// Traces has one trace for each server and each result of a mapping. Those of the doctor's own server come first.
	Traces []Trace
	// Failures has the reasons why servers have no trace.
	Failures []TraceFailure
}

// Kinds of connections in a trace.
const (
	traceClient  = 0
	traceRouter  = 1
	traceGateway = 2
	traceLeaf    = 4
)

// ParseTrace parses the trace of the server that got the message from a client. It returns nil for other data,
// such as the trace of the next server. It returns an error if the server has refused the message.
func ParseTrace(data []byte) (*Trace, error) {
	var answer struct {
		Server struct {
			ID      string `json:"id"`
			Name    string `json:"name"`
			Cluster string `json:"cluster"`
		} `json:"server"`
		Events []struct {
			CID     uint64 `json:"cid"`
			Queue   string `json:"queue"`
			Type    string `json:"type"`
			Kind    int    `json:"kind"`
			Name    string `json:"name"`
			Account string `json:"acc"`
			To      string `json:"to"`
			Stream  string `json:"stream"`
			Error   string `json:"error"`
		} `json:"events"`
	}
	if json.Unmarshal(data, &answer) != nil || len(answer.Events) == 0 {
		return nil, nil
	}
	t := Trace{serverID: answer.Server.ID, serverName: answer.Server.Name, cluster: answer.Server.Cluster}
	for _, e := range answer.Events {
		receiver := ""
		switch {
		case e.Type == "in" && e.Kind != traceClient:
			return nil, nil
		case e.Type == "in" && e.Error != "":
			return nil, fmt.Errorf("doctor: trace a message: %s", e.Error)
		case e.Type == "in":
			t.account = e.Account
			continue
		case e.Type == "sm":
			t.IsMapped, t.MappedTo = true, e.To
			continue
		case e.Type == "si", e.Type == "se":
			receiver = "the subscribers in account " + printable(e.Account) + ", to which an import passes the messages"
			t.imported = receiver
		case e.Type == "js":
			receiver = "stream " + printable(e.Stream) + ", which stores the messages"
		case strings.Contains(e.Error, "denies"), strings.Contains(e.Error, "denied"):
			t.denied = append(t.denied, e.CID)
			continue
		case e.Kind == traceRouter, e.Kind == traceGateway:
			receiver = "the clients of " + shortServerName(e.Name) + ", to which the server passes the messages"
		default:
			receiver = printable(cmp.Or(e.Name, "a client")) + ", to which the server sends the messages"
		}
		t.Receivers = append(t.Receivers, receiver)
		switch e.Kind {
		case traceRouter:
			t.routes = append(t.routes, e.Name)
		case traceLeaf:
			t.leafs, t.leavesCluster = append(t.leafs, e.Name), true
		case traceGateway:
			t.leavesCluster = true
		case traceClient:
			t.queues = append(t.queues, e.Queue)
		}
	}
	return &t, nil
}
