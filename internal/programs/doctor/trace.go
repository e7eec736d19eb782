package doctor

//vigil:pure

import (
	"cmp"
	"encoding/json"
	"fmt"
)

// Trace is a server's answer to the question where a message to the subject would go. The server does not
// deliver that message. Any user who may publish to the subject can ask, from nats-server 2.11 on.
type Trace struct {
	MappedTo  string   // the subject after a mapping; "" without one
	Receivers []string // each completes "the doctor could not see …"
}

// Kinds of connections in a trace.
const (
	traceClient  = 0
	traceRouter  = 1
	traceGateway = 2
)

// ParseTrace parses the trace of the server that got the message from a client. It returns nil for other data,
// such as the trace of the next server. It returns an error if the server has refused the message.
func ParseTrace(data []byte) (*Trace, error) {
	var answer struct {
		Events []struct {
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
	var t Trace
	for _, e := range answer.Events {
		receiver := ""
		switch {
		case e.Type == "in" && e.Kind != traceClient:
			return nil, nil
		case e.Type == "in" && e.Error != "":
			return nil, fmt.Errorf("doctor: trace a message: %s", e.Error)
		case e.Type == "in":
			continue
		case e.Type == "sm":
			t.MappedTo = e.To
			continue
		case e.Type == "si", e.Type == "se":
			receiver = "the subscribers in account " + printable(e.Account) + ", to which an import passes the messages"
		case e.Type == "js":
			receiver = "stream " + printable(e.Stream) + ", which stores the messages"
		case e.Kind == traceRouter, e.Kind == traceGateway:
			receiver = "the clients of " + shortServerName(e.Name) + ", to which the server passes the messages"
		default:
			receiver = printable(cmp.Or(e.Name, "a client")) + ", to which the server sends the messages"
		}
		t.Receivers = append(t.Receivers, receiver)
	}
	return &t, nil
}
