package client

import "vigil/internal/protocol/jsapi"

// MaxPayload returns the max_payload of the server that was used last, in bytes. 0 means no limit.
func (cl *Client) MaxPayload() int {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return int(cl.limits.maxPayload)
}

// JetStreamMayBeFar reports whether requests to domain may cross a leaf connection. The empty domain is the default one.
// nats-server closes that connection, for all its users, if an answer exceeds max_payload.
func (cl *Client) JetStreamMayBeFar(domain jsapi.Domain) bool {
	isOwnDomain := domain == "" || string(domain) == cl.ServerDomain()
	return !isOwnDomain || !cl.HasJetStream()
}
