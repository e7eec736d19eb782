package broker

import (
	"encoding/json"
	"time"

	"vigil/internal/wire"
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

// describeForService describes the client. A participant has no details.
func (c *client) describeForService(withDetails bool) requestClient {
	described := requestClient{Account: c.Account(), RTT: c.Watch.RTT.Last()}
	if !withDetails || c.IsParticipant() {
		return described
	}
	d := &clientDetails{Start: c.connectedAt.UTC(), ID: c.ID, Server: c.broker.info.ServerName, Kind: "Client", Type: connectionType(c.connType)}
	d.Host, _ = c.address()
	if info := c.connectInfo.Load(); info != nil {
		d.User, d.Name, d.Lang, d.Version = info.user, info.name, info.lang, info.version
	}
	described.clientDetails = d
	return described
}

// identifyRequest returns the request with the header requestInfo, as in nats-server. path has the accounts that
// the request has passed. If the client has sent such a header itself, that one is replaced.
func (c *client) identifyRequest(op *wire.Op, path []*accountState, withDetails bool) wire.Op {
	described := c.describeForService(withDetails)
	if len(path) > 1 {
		described.Service = path[len(path)-1].name
	}
	info, _ := json.Marshal(described) // cannot fail with these types
	return op.WithHeader(requestInfo, string(info))
}
