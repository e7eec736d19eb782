package delivery

//vigil:pure

import "strings"

// Domain is the built-in mapping for the broker's own JetStream domain. With the domain "shop", $JS.shop.API.INFO means
// $JS.API.INFO, and $JS.shop.API.$KV.b.key means $KV.b.key. The spelling with the domain is the subject's alias.
//
// It applies after the account's mappings, which may name the domain. Subscribers and streams get only the meaning.
// Permissions and imports are compared with the alias, too. The zero value maps nothing.
type Domain struct{ prefix string }

const apiPrefix = "$JS.API."

// NewDomain returns the mapping for the domain with that name. "" means none.
func NewDomain(name string) Domain {
	if name == "" {
		return Domain{}
	}
	return Domain{"$JS." + name + ".API."}
}

// Resolve returns the meaning of a published subject. alias is that subject if it names the domain, and otherwise nil.
func (d Domain) Resolve(published []byte) (meaning, alias []byte) {
	if d.prefix == "" || !hasPrefix(published, d.prefix) {
		return published, nil
	}
	rest := published[len(d.prefix):]
	if hasPrefix(rest, "$KV.") || hasPrefix(rest, "$O.") || hasPrefix(rest, "$OBJ.") {
		return rest, published
	}
	return append([]byte(apiPrefix), rest...), published
}

// forPeers returns the subject with which other servers reach a subscription. They must name the domain to use the API.
func (d Domain) forPeers(pattern string) string {
	rest, isAPI := strings.CutPrefix(pattern, apiPrefix)
	if d.prefix == "" || !isAPI {
		return pattern
	}
	return d.prefix + rest
}
