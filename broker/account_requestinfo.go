package broker

import (
	"encoding/json"
	"maps"
	"strings"
	"time"

	"vigil/internal/protocol/wire"
)

// requestInfo is a header that tells a service which account has sent a request.
const requestInfo = "Nats-Request-Info"

// requestClient describes a client in the header requestInfo, and in the result of a latency measurement.
type requestClient struct {
	Account string        `json:"acc"`
	Service string        `json:"svc,omitempty"` // the last account that the request has passed, if there are several
	RTT     time.Duration `json:"rtt,omitempty"`
	*clientDetails
}

// describer is a client that sends a request to another account, or a reply.
type describer interface {
	describeForService(withDetails bool) requestClient
}

// clientDetails are the fields that another account gets only with [Import].Share. Unlike in nats-server, the
// client's JWT is not included, because it can be a bearer token.
type clientDetails struct {
	Start   time.Time `json:"start"`
	Host    string    `json:"host,omitempty"`
	ID      uint64    `json:"id"`
	User    string    `json:"user,omitempty"`
	Name    string    `json:"name,omitempty"`
	Lang    string    `json:"lang,omitempty"`
	Version string    `json:"ver,omitempty"`
	Server  string    `json:"server"`
	Kind    string    `json:"kind"`
	Type    string    `json:"client_type"`
}

// identifyRequest returns the request with the header requestInfo, as in nats-server. path has the accounts that
// the request has passed. If the client has sent such a header itself, that one is replaced.
func identifyRequest(requester describer, op *wire.Op, path []*accountState, withDetails bool) wire.Op {
	described := requester.describeForService(withDetails)
	if len(path) > 1 {
		described.Service = path[len(path)-1].name
	}
	info, _ := json.Marshal(described) // cannot fail with these types
	return op.WithHeader(requestInfo, string(info))
}

// setRequestAccount replaces the account in the header requestInfo, so that a leaf node cannot pose as another account. The
// other fields stay, and so does a value that is not a JSON object.
func setRequestAccount(op *wire.Op, account string) {
	info, found := wire.FindHeader(op.Header(), requestInfo)
	if !found {
		return
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(info, &fields); err == nil && fields != nil {
		// A service in Go would accept the key in any case.
		maps.DeleteFunc(fields, func(key string, _ json.RawMessage) bool { return strings.EqualFold(key, "acc") })
		fields["acc"], _ = json.Marshal(account) // cannot fail with these types
		info, _ = json.Marshal(fields)
	}
	*op = op.WithHeader(requestInfo, string(info)) // also removes a second header with that name
}
