package conf

import (
	"cmp"

	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
)

// leafAuthorization reads leafnodes.authorization. It has one user, one nkey, or a list of users.
func (r *reader) leafAuthorization(in item, port *broker.LeafPort) {
	single, nkey := userEntry{item: in}, item{}
	r.readMap(in, append(leafUserKeys(&single), keys{
		{names: "nkey", read: func(r *reader, i item) { nkey = i }},
		{names: "timeout", read: func(r *reader, i item) { port.AuthTimeout = r.duration(i) }},
		{names: "users", read: func(r *reader, i item) { port.Users = r.leafUsers(i) }},
	}...))
	switch {
	case nkey.node != nil && single.Name != "", port.Users != nil && (nkey.node != nil || single.Name != ""):
		r.errorf(in, "want only one of user, nkey and users")
	case nkey.node != nil:
		key := r.text(nkey)
		if !nkeys.IsValidPublicUserKey(key) {
			r.errorf(nkey, "want the public key of a user, which begins with U")
		}
		r.checkAlgorithm(nkey, key)
		port.Users = []broker.User{{Name: key, Proof: login.NKey(key), Account: single.Account}}
	case single.Name != "":
		port.Users = []broker.User{r.leafUser(single)}
	case single.passwordKey.node != nil && port.Users == nil:
		r.errorf(in, "password without a user")
	default:
		port.Account = single.Account
	}
}

// leafUserKeys returns the keys that set the fields of u.
func leafUserKeys(u *userEntry) keys {
	return keys{
		{names: "user username", read: func(r *reader, i item) {
			if u.Name = r.text(i); i.isOff() {
				r.errorf(i, "is empty; remove the key if leaf nodes need no login of their own")
			}
		}},
		{names: "password pass", read: func(r *reader, i item) { u.password, u.passwordKey = r.text(i), i }},
		{names: "account", read: func(r *reader, i item) { u.Account = r.text(i) }},
		{names: "proxy_required", fatal: true, unsupported: "leaf nodes could connect without a proxy"},
	}
}

func (r *reader) leafUsers(in item) (users []broker.User) {
	list, _ := in.value.([]*node)
	if len(list) == 0 {
		r.errorf(in, "want a list such as [{user: edge, password: …}]")
	}
	for _, n := range list {
		u := userEntry{item: item{in.key, n}}
		if r.readMap(u.item, leafUserKeys(&u)); u.Name == "" {
			r.errorf(u.item, "want user")
		}
		users = append(users, r.leafUser(u))
	}
	return users
}

func (r *reader) leafUser(u userEntry) broker.User {
	u.Proof = r.passwordOf(&u)
	return u.User
}

// finishLeafPort sets the port for leaf nodes, after the whole file was read.
func (r *reader) finishLeafPort() {
	port := r.leafPort
	if port.Port == 0 {
		return // there is no port then, as in nats-server
	}
	port.Host = cmp.Or(port.Host, "0.0.0.0")
	r.file.Broker.LeafPort = &port
	if key := r.logins.maxLeafNodesKey; key.node != nil {
		r.errorf(key, "not supported: more leaf nodes could connect")
	}
}
