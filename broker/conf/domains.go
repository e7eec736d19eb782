package conf

import (
	"cmp"
	"slices"
	"strings"

	"vigil/broker"
	"vigil/broker/jetstream"
)

// finishDefaultDomains reads default_js_domain, after the accounts and their streams are known. It has a domain for each
// account whose clients use another server's streams without naming the domain.
func (r *reader) finishDefaultDomains() {
	i := r.defaultDomainsKey
	if i.node == nil {
		return
	}
	t, ok := i.value.(*table)
	if !ok {
		r.errorf(i, "want { ACCOUNT: DOMAIN }")
		return
	}
	for _, account := range t.names {
		r.defaultDomain(i.entry(account, t.values[account]), account)
	}
}

// defaultDomain reads the default domain of one account, by the rules of nats-server.
func (r *reader) defaultDomain(i item, account string) {
	domain, isGlobal := r.text(i), account == broker.GlobalAccount
	isAccount := func(a jetstream.Account) bool { return a.Name == account }
	hasStreams := slices.ContainsFunc(r.streamAccounts, isAccount)
	switch {
	case account == cmp.Or(r.file.Broker.SystemAccount, broker.DefaultSystemAccount):
		r.errorf(i, "the system account cannot have a default domain")
	case r.trust.operatorKey.node != nil:
		r.warnf(i, "has no effect with an operator: map $JS.API.> to $JS.DOMAIN.API.> in the account's JWT, and $KV.> to $JS.DOMAIN.API.$KV.>")
	case !isGlobal && r.logins.accounts[account].node == nil:
		r.errorf(i, "there is no account %s", account)
	case domain == "":
		r.warnf(i, "has no effect: requests without a domain never reach another server; give the hub a domain, and name it here")
	case strings.ContainsAny(domain, ".*> \t\r\n"):
		r.errorf(i, "want a domain without spaces, dots and wildcards")
	case hasStreams:
		r.errorf(i, "the account has streams of its own: remove either its key jetstream or its default domain")
	default:
		if r.file.JetStream != nil && slices.ContainsFunc(r.file.StreamAccounts, isAccount) && domain != r.file.JetStream.Domain {
			r.warnf(i, "hides the broker's own streams from programs that name no domain: give jetstream a domain, and name it in those that need these streams")
		}
		r.addMappings(account, domainMappings(domain))
	}
}

// domainMappings returns the mappings that put a domain into the subjects of JetStream.
func domainMappings(domain string) []broker.Mapping {
	mapping := func(from, to string) broker.Mapping {
		return broker.Mapping{Subject: from, To: []broker.MappedTo{{Subject: "$JS." + domain + ".API." + to, Percent: 100}}}
	}
	return []broker.Mapping{mapping("$JS.API.>", ">"), mapping("$KV.>", "$KV.>"), mapping("$OBJ.>", "$OBJ.>")}
}

// addMappings adds mappings after those that the file has for an account, so that those have priority.
func (r *reader) addMappings(account string, mappings []broker.Mapping) {
	c := &r.file.Broker
	at := slices.IndexFunc(c.Accounts, func(a broker.Account) bool { return a.Name == account })
	if at < 0 { // the global account
		at, c.Accounts = len(c.Accounts), append(c.Accounts, broker.Account{Name: account})
	}
	a := &c.Accounts[at]
	a.Rules = cmp.Or(a.Rules, new(broker.AccountRules))
	a.Rules.Mappings = append(a.Rules.Mappings, mappings...)
}
