package proxy

//vigil:pure

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// hiddenFields are the fields of an INFO that a client must not get. With the addresses of other servers, it would leave
// the proxy. TLS ends at the proxy, which has to see the operations.
var hiddenFields = []string{"connect_urls", "ws_connect_urls", "tls_required", "tls_available", "tls_verify"}

// infoForClient returns the INFO line for the argument of a server's INFO. It keeps the nonce, and all fields that the
// proxy does not know. addresses are announced in place of the cluster's.
func infoForClient(arg []byte, addresses []string) ([]byte, error) {
	fields := make(map[string]json.RawMessage)
	if err := json.Unmarshal(arg, &fields); err != nil || fields == nil {
		return nil, errBadInfo
	}
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { // nats.go ignores the case of names
		return slices.ContainsFunc(hiddenFields, func(hidden string) bool { return strings.EqualFold(name, hidden) })
	})
	if len(addresses) > 0 {
		fields["connect_urls"], _ = json.Marshal(addresses) // strings can be encoded
	}
	text, err := json.Marshal(fields)
	return fmt.Appendf(nil, "INFO %s \r\n", text), err
}

// errWrongPort means that the address is a port for other servers. It refuses each client, but only after the login, and
// often as an authorization violation.
var errWrongPort = errors.New("this port is for routes, gateways or leaf nodes; pass the port for clients, by default 4222")

// isForServers reports whether the argument of an INFO has a field that only the ports for other servers send.
func isForServers(arg []byte) bool {
	var info struct {
		Route    bool            `json:"lnoc"`
		Gateway  string          `json:"gateway"`
		Leaf     bool            `json:"info_on_connect"`
		LeafURLs json.RawMessage `json:"leafnode_urls"`
	}
	_ = json.Unmarshal(arg, &info) // the caller has checked the syntax
	return info.Route || info.Gateway != "" || info.Leaf || info.LeafURLs != nil
}

// identity has the fields of a CONNECT by which the proxy recognizes a client that reconnects. It has no login.
type identity struct {
	Name    string `json:"name"`
	Lang    string `json:"lang"`
	Version string `json:"version"`
	host    string // from hostOf
}

// hostOf returns the host of an identity. All loopback addresses count as one: a client of [::1] may reconnect at the
// proxy's second port, which is on 127.0.0.1.
func hostOf(client netip.Addr) string {
	if client.IsLoopback() {
		return "127.0.0.1"
	}
	return client.String()
}

// identityOf returns the identity for the argument of a CONNECT.
func identityOf(arg []byte, host string) identity {
	id := identity{host: host}
	_ = json.Unmarshal(arg, &id) // the server refuses a CONNECT that is not valid
	return id
}

// String returns the client's name for the log.
func (id identity) String() string {
	switch {
	case id.Name != "":
		return fmt.Sprintf("%.100s", id.Name)
	case id.Lang != "":
		return fmt.Sprintf("%.100s at %s", id.Lang, id.host)
	}
	return id.host
}

// needsSecondAddress reports whether the client waits 2 s before it reconnects, if it knows only one address. nats.c and
// nats.go do. The others try at once, and nats.java would not use the password of its URL at an announced address.
func (id identity) needsSecondAddress() bool { return id.Lang == "C" || id.Lang == "go" }
