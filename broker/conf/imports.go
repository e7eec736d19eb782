package conf

import (
	"slices"
	"strings"

	"vigil/broker"
	"vigil/internal/subject"
)

// export is an entry of an account's exports: a subject that other accounts may import.
type export struct {
	account, subject string
	service          bool
	importers        []string // the accounts that may import it; empty for all
}

// importEntry is an entry of an account's imports.
type importEntry struct {
	item
	importer string // the account that imports
	broker.Import
}

func (r *reader) exports(i item, account string) {
	r.eachMap(i, "want a list such as [{stream: SUBJECT}, {service: SUBJECT}]", func(i item) {
		e := export{account: account}
		r.readMap(i, keys{
			{names: "stream", read: func(r *reader, i item) { e.subject = r.text(i) }},
			{names: "service", read: func(r *reader, i item) { e.subject, e.service = r.text(i), true }},
			{names: "accounts", read: func(r *reader, i item) { e.importers = r.texts(i) }},
			{names: "response response_type", read: func(r *reader, i item) { r.text(i) }}, // checked, but not used: every service may reply several times
			{names: "threshold response_threshold response_max_time response_time", unsupported: "replies are possible at any time"},
			{names: "latency", unsupported: "latencies are not measured"},
			{names: "account_token_position", fatal: true, unsupported: "every account could import the subjects of others"},
			{names: "allow_trace", unsupported: "traces do not follow a message to other accounts"},
		})
		if err := subject.CheckPattern(e.subject); err != nil {
			r.errorf(i, "want stream or service with a subject: %v", err)
		}
		r.logins.exports = append(r.logins.exports, e)
	})
}

func (r *reader) imports(i item, account string) {
	r.eachMap(i, "want a list such as [{stream: {account: NAME, subject: SUBJECT}}]", func(i item) {
		e := importEntry{item: i, importer: account}
		prefix := ""
		source := func(r *reader, i item) {
			r.readMap(i, keys{
				{names: "account", read: func(r *reader, i item) { e.Account = r.text(i) }},
				{names: "subject", read: func(r *reader, i item) { e.Subject = r.text(i) }},
			})
		}
		r.readMap(i, keys{
			{names: "stream", read: source},
			{names: "service", read: func(r *reader, i item) { e.Service = true; source(r, i) }},
			{names: "to", read: func(r *reader, i item) { e.To = r.text(i) }},
			{names: "prefix", read: func(r *reader, i item) { prefix = r.text(i) }},
			{names: "share", unsupported: "the service learns only the client's account and round-trip time"},
			{names: "allow_trace", unsupported: "traces do not follow a message to other accounts"},
		})
		if prefix != "" {
			e.To = strings.TrimSuffix(prefix, ".") + "." + e.Subject
		}
		r.logins.imports = append(r.logins.imports, e)
	})
}

// eachMap calls read for each map in a list.
func (r *reader) eachMap(i item, wanted string, read func(item)) {
	list, ok := i.value.([]*node)
	if !ok {
		r.errorf(i, "%s", wanted)
		return
	}
	for _, n := range list {
		read(item{i.key, n})
	}
}

// finishImports adds the imports to the accounts, after the whole file was read. It reports an
// error for an import without a matching export.
func (r *reader) finishImports() {
	for _, i := range r.logins.imports {
		kind := "stream"
		if i.Service {
			kind = "service"
		}
		allowsImport := func(e export) bool {
			matches := e.account == i.Account && e.service == i.Service && subject.Covers(e.subject, i.Subject)
			return matches && (len(e.importers) == 0 || slices.Contains(e.importers, i.importer))
		}
		switch {
		case r.logins.accounts[i.Account].node == nil:
			r.errorf(i.item, "there is no account %q", i.Account)
			continue
		case !slices.ContainsFunc(r.logins.exports, allowsImport):
			r.errorf(i.item, "account %s does not export the %s %q to this account", i.Account, kind, i.Subject)
			continue
		}
		accounts := r.file.Broker.Accounts
		n := slices.IndexFunc(accounts, func(a broker.Account) bool { return a.Name == i.importer })
		if accounts[n].Rules == nil {
			accounts[n].Rules = new(broker.AccountRules)
		}
		accounts[n].Rules.Imports = append(accounts[n].Rules.Imports, i.Import)
	}
}
