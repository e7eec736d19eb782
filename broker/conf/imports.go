package conf

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"vigil/broker"
	"vigil/internal/protocol/subject"
)

// export is an entry of an account's exports: a subject that other accounts may import.
type export struct {
	account, subject string
	service          bool
	importers        []string // the accounts that may import it; empty for all
	// position is account_token_position: the token, counted from 1, in which an importing account must have
	// its own name. 0 means none.
	position int
	replies  broker.Replies
	latency  item // the key latency, if there is one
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
		var stream, response, threshold item
		r.readMap(i, keys{
			{names: "stream", read: func(r *reader, i item) { e.subject, stream = r.text(i), i }},
			{names: "service", read: func(r *reader, i item) { e.subject, e.service = r.text(i), true }},
			{names: "accounts", read: func(r *reader, i item) { e.importers = r.allowList(i, "account") }},
			{names: "response response_type", read: func(r *reader, i item) { response = i }},
			{names: "threshold response_threshold response_max_time response_time", read: func(r *reader, i item) { e.replies.Timeout, threshold = r.duration(i), i }},
			{names: "latency", read: func(r *reader, i item) { r.latency(i, &e) }},
			{names: "account_token_position", read: func(r *reader, i item) { e.position = r.number(i, 0, math.MaxInt32) }},
			{names: "allow_trace", unsupported: "traces do not follow a message to other accounts"},
		})
		tokens := strings.Split(e.subject, ".")
		switch err := cmp.Or(subject.CheckNoFunction(e.subject), subject.CheckPattern(e.subject)); {
		case err != nil:
			r.errorf(i, "want stream or service with a subject: %v", err)
		case stream.node != nil && e.service:
			r.errorf(i, "want either stream or service")
		case e.position > len(tokens) || e.position > 0 && tokens[e.position-1] != "*":
			r.errorf(i, "account_token_position: token %d of %s must be *", e.position, e.subject)
		case response.node != nil && !e.service:
			r.errorf(response, "is only for a service")
		case threshold.node != nil && !e.service:
			r.errorf(threshold, "is only for a service")
		case e.latency.node != nil && !e.service:
			r.errorf(e.latency, "is only for a service")
		case response.node != nil:
			r.responseType(response, &e.replies)
		}
		r.logins.exports = append(r.logins.exports, e)
	})
}

// responseType reads response_type of an export. The broker counts the replies to a request only if it must
// remember the request for another reason.
func (r *reader) responseType(i item, replies *broker.Replies) {
	switch strings.ToLower(r.text(i)) {
	case "single", "singleton":
		if replies.Timeout == 0 {
			r.warnf(i, "has no effect: without response_threshold, a service may reply several times")
		}
	case "stream", "chunk", "chunked":
		replies.Several = true
	default:
		r.errorf(i, "want singleton, stream or chunked")
	}
}

// latency reads latency of an export: a subject, or a map with subject and sampling.
func (r *reader) latency(i item, e *export) {
	e.latency, e.replies.LatencyPercent = i, 100
	if text, ok := i.value.(string); ok {
		e.replies.LatencySubject = text
		return
	}
	r.readMap(i, keys{
		{names: "subject", read: func(r *reader, i item) { e.replies.LatencySubject = r.text(i) }},
		{names: "sampling", read: func(r *reader, i item) { e.replies.LatencyPercent = r.sampling(i) }},
	})
}

// sampling reads a share in percent, such as 50 or 50%. It returns 0 for the word headers.
func (r *reader) sampling(i item) int {
	text, ok := i.value.(string)
	if !ok {
		return r.number(i, 1, 100)
	}
	if strings.EqualFold(strings.TrimSpace(text), "headers") {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	if err != nil || n < 1 || n > 100 {
		r.errorf(i, "want 1%% to 100%%, or headers")
	}
	return n
}

// checkLatency checks latency of an export, after the whole file was read. earlier are the exports up to this one.
func (r *reader) checkLatency(e export, earlier exportIndex) {
	results := e.replies.LatencySubject
	switch err := subject.Check(results); {
	case err != nil:
		r.errorf(e.latency, "want a subject for the results: %v", err)
	case e.replies.Several:
		r.errorf(e.latency, "is only for a service with a single reply")
	case r.logins.noSystem:
		r.errorf(e.latency, "needs a system account")
	case earlier.service(e.account, results) != nil:
		r.errorf(e.latency, "the subject %s must not be an exported service", results)
	}
}

func (r *reader) imports(i item, account string) {
	r.eachMap(i, "want a list such as [{stream: {account: NAME, subject: SUBJECT}}]", func(i item) {
		e := importEntry{item: i, importer: account}
		prefix, sources := "", 0
		source := func(r *reader, i item) {
			sources++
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
			{names: "share", read: func(r *reader, i item) { e.Share = r.boolean(i) }},
			{names: "allow_trace", unsupported: "traces do not follow a message to other accounts"},
		})
		switch {
		case sources > 1:
			r.errorf(i, "want either stream or service")
		case prefix == "":
		case e.Service:
			r.warnf(i, "prefix has no effect: it is only for a stream; use to")
		case e.To != "":
			r.errorf(i, "want either prefix or to")
		default:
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
	exports := make(exportIndex)
	for _, e := range r.logins.exports {
		exports.add(e)
		if e.service && e.latency.node != nil {
			r.checkLatency(e, exports)
		}
	}
	accounts := make(map[string]*broker.Account)
	for n, a := range r.file.Broker.Accounts {
		accounts[a.Name] = &r.file.Broker.Accounts[n]
	}
	for _, i := range r.logins.imports {
		kind := "stream"
		if i.Service {
			kind = "service"
		}
		switch {
		case r.logins.accounts[i.Account].node == nil:
			r.errorf(i.item, "there is no account %q", i.Account)
			continue
		case !exports.allows(i):
			r.errorf(i.item, "account %s does not export the %s %q to this account", i.Account, kind, i.Subject)
			continue
		}
		if i.Service {
			i.Replies = *exports.service(i.Account, i.Subject)
		}
		r.checkRules(i.item, i.importer, broker.AccountRules{Imports: []broker.Import{i.Import}})
		importer := accounts[i.importer]
		if importer.Rules == nil {
			importer.Rules = new(broker.AccountRules)
		}
		importer.Rules.Imports = append(importer.Rules.Imports, i.Import)
	}
}
