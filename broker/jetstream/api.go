package jetstream

//vigil:pure

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"vigil/broker/internal/service"
	"vigil/internal/wire"
)

// apiHandler is the function for a request to the API. For example,
// $JS.API.CONSUMER.INFO.ORDERS.billing requests information about a consumer. Its verb is
// "CONSUMER.INFO.". minNames is the minimum number of tokens after the verb, here 2 for the stream
// and the consumer. kind is a part of the answer's type, see newHead.
type apiHandler struct {
	verb     string
	minNames int
	kind     string
	do       func(*engine, *apiRequest) (any, *apiError)
}

var apiHandlers = append([]apiHandler{
	{"INFO", 0, "account_info", (*engine).accountInfo},
	{"STREAM.CREATE.", 1, "stream_create", (*engine).streamCreate},
	{"STREAM.UPDATE.", 1, "stream_update", (*engine).streamUpdate},
	{"STREAM.INFO.", 1, "stream_info", (*engine).streamInfo},
	{"STREAM.DELETE.", 1, "stream_delete", (*engine).streamDelete},
	{"STREAM.PURGE.", 1, "stream_purge", (*engine).streamPurge},
	{"STREAM.NAMES", 0, "stream_names", (*engine).streamNames},
	{"STREAM.LIST", 0, "stream_list", (*engine).streamList},
	{"STREAM.MSG.GET.", 1, "stream_msg_get", (*engine).messageGet},
	{"STREAM.MSG.DELETE.", 1, "stream_msg_delete", (*engine).messageDelete},
	{"STREAM.SNAPSHOT.", 1, "stream_snapshot", (*engine).streamSnapshot},
	{"STREAM.RESTORE.", 1, "stream_restore", (*engine).streamRestore},
	{"STREAM.LEADER.STEPDOWN.", 1, "stream_leader_stepdown", needsCluster},
	{"STREAM.PEER.REMOVE.", 1, "stream_remove_peer", needsCluster},
	{"STREAM.PEER.EVACUATE.", 1, "stream_evacuate_peer", needsCluster},
	{"STREAM.CANCEL_MOVE.", 1, "stream_cancel_move", needsCluster},
	{"CONSUMER.LEADER.STEPDOWN.", 2, "consumer_leader_stepdown", needsCluster},
	{"CONSUMER.PEER.REMOVE.", 2, "consumer_remove_peer", needsCluster},
	{"CONSUMER.PEER.EVACUATE.", 2, "consumer_evacuate_peer", needsCluster},
}, consumerHandlers...)

// A handler returns answersLater in place of an answer if a task will send the answer, see
// answerAfter. No answer is equal to this pointer.
var answersLater any = new(byte)

// domainPrefix returns the prefix that replaces apiPrefix if a client names the domain, such as
// "$JS.hub.API.".
func (e *engine) domainPrefix() string { return "$JS." + e.domain + ".API." }

// handleRequest handles a request to the API.
func (e *engine) handleRequest(op *wire.Op) {
	subject, ok := strings.CutPrefix(string(op.Subject), apiPrefix)
	if !ok {
		var inDomain bool
		if subject, inDomain = strings.CutPrefix(subject, e.domainPrefix()); !inDomain {
			return // a consumer has delivered a stored message to the API
		}
	}
	if strings.HasPrefix(subject, "$KV.") || strings.HasPrefix(subject, "$O.") {
		// An account can import $JS.API.> as a.> and $KV.> as a.$KV.>. A message for a bucket then
		// follows both imports, and only the stream must answer.
		if !ok {
			e.publishThroughDomain(subject, op)
		}
		return
	}
	r := &apiRequest{reply: op.Reply, header: op.Header(), payload: op.Payload()}
	// These two requests are answered with messages, not with a JSON object.
	for _, api := range []struct {
		verb string
		do   func(*engine, *apiRequest)
	}{{"CONSUMER.MSG.NEXT.", (*engine).pullNext}, {"DIRECT.GET.", (*engine).directGet}} {
		if rest, ok := strings.CutPrefix(subject, api.verb); ok {
			r.names = strings.Split(rest, ".")
			e.serve(r, api.do)
			return
		}
	}
	if len(op.Reply) == 0 {
		return // the client expects no answer
	}
	e.requests++
	if text, ok := wire.FindHeader(op.Header(), "Nats-Required-Api-Level"); ok && !hasLevel(string(text)) {
		e.refuse(op, apiErrorf(412, 10185, "JetStream minimum api level required"))
		return
	}
	for _, api := range apiHandlers {
		rest, ok := strings.CutPrefix(subject, api.verb)
		if !ok || api.minNames == 0 && rest != "" { // STREAM.NAMES, for example, is a complete subject
			continue
		}
		if rest != "" {
			r.names = strings.Split(rest, ".")
		}
		// A subject with too many tokens must be refused, or a client could append a token to avoid
		// a permission that denies the request. Only CONSUMER.CREATE can have more than minNames.
		tooManyNames := len(r.names) > api.minNames && api.verb != "CONSUMER.CREATE."
		if len(r.names) < api.minNames || tooManyNames {
			break
		}
		r.kind = api.kind
		e.serve(r, api.handle)
		return
	}
	switch {
	case clusterRequests.MatchString(subject):
		e.refuse(op, errNoCluster)
	case strings.HasPrefix(subject, purgeVerb):
		e.refuse(op, apiErrorf(400, errBadRequest.ErrCode, "%s is only for the system account", subject))
	default:
		e.refuse(op, apiErrorf(400, errBadRequest.ErrCode, "%s is not supported", subject))
	}
}

// serve calls the handler of a request, now or in its turn.
func (e *engine) serve(r *apiRequest, handle func(*engine, *apiRequest)) {
	name := ""
	if len(r.names) > 0 {
		name = r.names[0]
	}
	q := e.queueOf(name)
	if q.isOpen() {
		q.begin()
		handle(e, r)
		q.end()
		return
	}
	r.detach()
	q.wait(task{size: taskOverhead + len(r.reply) + len(r.header) + len(r.payload), step: once(func() { handle(e, r) })})
}

// answerAfter is for the handler of a request, which must return its result. After the tasks that the handler has added, it
// calls step until that returns true, and then answer. step must add no tasks.
func (s *stream) answerAfter(r *apiRequest, step func() (done bool), answer func() (any, *apiError)) (any, *apiError) {
	e := s.engine
	if !s.queue.hasAdded() && e.firstStep(step) {
		return answer()
	}
	r.detach()
	s.queue.then(task{stream: s, fail: func(err *apiError) { e.answer(r, nil, err) }, step: func() bool {
		if !step() {
			return false
		}
		result, err := answer()
		e.answer(r, result, err)
		return true
	}})
	return answersLater, nil
}

// answerLast is like answerAfter, without further steps.
func (s *stream) answerLast(r *apiRequest, answer func() any) (any, *apiError) {
	return s.answerAfter(r, func() bool { return true }, func() (any, *apiError) { return answer(), nil })
}

// handle calls the handler, and sends its answer.
func (api apiHandler) handle(e *engine, r *apiRequest) {
	var answer any
	err := errUnavailable
	if e.suspended == nil && !e.namesUnreadable(r) { // suspended is set until a failed store is open again
		answer, err = api.do(e, r)
	}
	e.answer(r, answer, err)
}

// needsCluster is the handler for requests about the replicas of a stream or consumer.
func needsCluster(*engine, *apiRequest) (any, *apiError) { return nil, errNoCluster }

// publishThroughDomain stores a message for a key-value or object bucket that a client has sent
// with the prefix of the domain. For example, the subject $JS.hub.API.$KV.B.key means $KV.B.key.
func (e *engine) publishThroughDomain(subj string, op *wire.Op) {
	message := *op
	message.Subject = []byte(subj)
	if streams := e.streamsOf(message.Subject); len(streams) > 0 {
		message.SID = []byte(streams[0].sidOf(message.Subject))
		e.publish(streams[0], &message)
	} else if len(op.Reply) > 0 {
		e.noResponders(op.Reply)
	}
}

// answer sends the result of a handler.
func (e *engine) answer(r *apiRequest, answer any, err *apiError) {
	if text, inParts := answer.(encodedJSON); inParts && sizeOfParts(text) > maxMessage {
		err = errAnswerTooLarge
	}
	if answer != answersLater && e.namesUnreadable(r) {
		err = errUnreadable
	}
	if err != nil {
		e.errors++
		h := newHead(r.kind)
		h.Error = err
		answer = h
	}
	switch text, inParts := answer.(encodedJSON); {
	case len(text) > longAnswerParts && !e.subscribesTo(r.reply):
		e.longAnswers = append(e.longAnswers, longAnswer{e.account.Name, bytes.Clone(r.reply), text})
	case inParts:
		e.out.respondInParts(r.reply, text)
	case answer != answersLater:
		before := len(e.out.b)
		e.out.jsonWithHeader(r.reply, r.answerHeader, answer)
		e.meter.Add((len(e.out.b) - before) / jsonBytesPerWork)
	}
}

// jsonBytesPerWork is the length of the JSON that is encoded for one unit of work.
const jsonBytesPerWork = 32

// Refuse implements [service.Refuser]. For an API request from an account without JetStream, it
// returns an answer with an error. It also answers the system account's requests to purge an account.
// For all other subjects and accounts, it returns nil.
func (s *streamService) Refuse(account string, subject []byte) []byte {
	if !bytes.HasPrefix(subject, []byte(apiPrefix)) || s.accounts.Load().has(account) {
		return nil
	}
	if name, ok := strings.CutPrefix(string(subject), apiPrefix+purgeVerb); ok && account == s.access.SystemAccount() {
		return s.startPurge(name)
	}
	for _, api := range apiHandlers {
		if strings.HasPrefix(string(subject[len(apiPrefix):]), api.verb) {
			h := newHead(api.kind)
			h.Error = errNotEnabled
			text, _ := json.Marshal(h) // can always be encoded
			return text
		}
	}
	return nil
}

// clusterRequests matches the requests about a whole cluster.
var clusterRequests = regexp.MustCompile(`^(META|SERVER|ACCOUNT\.STREAM)\.`)

// refuse sends an error as the answer to a request. It is for requests that have no handler.
func (e *engine) refuse(op *wire.Op, err *apiError) {
	e.errors++
	h := newHead("system")
	h.Error = err
	e.out.json(op.Reply, h)
}

// orUnlimited converts a limit to the form of the API, in which -1 means no limit.
func orUnlimited[T int | int64](limit T) T {
	if limit <= 0 {
		return -1
	}
	return limit
}

// limits returns the account's limits in the form of the API.
func (a *Account) limits() accountLimits {
	return accountLimits{limitOr(a.MaxMemory, -1), limitOr(a.MaxDisk, -1), orUnlimited(a.MaxStreams), orUnlimited(a.MaxConsumers),
		orUnlimited(a.MaxAckPending), orUnlimited(a.MaxStreamMemory), orUnlimited(a.MaxStreamDisk), a.MaxBytesRequired}
}

func (e *engine) accountInfo(*apiRequest) (any, *apiError) {
	return e.account.withTier(e.info()), nil
}

// info returns how much the streams of the account use, and their limits.
func (e *engine) info() accountInfo {
	info := accountInfo{responseHead: newHead("account_info"), tierInfo: tierInfo{Limits: e.account.limits()},
		Domain: e.domain, API: apiStats{Level: service.APILevel, Total: e.requests, Errors: e.errors}}
	e.meter.Add(len(e.streams))
	for _, s := range e.streams {
		bytes := s.stored.State().Bytes
		reserved := uint64(max(s.config.MaxBytes, 0))
		if s.config.Storage == storageMemory {
			info.Memory += bytes
			info.ReservedMemory += reserved
		} else {
			info.Storage += bytes
			info.ReservedStorage += reserved
		}
		info.Streams++
		info.Consumers += len(s.consumers.byName)
	}
	return info
}

// stream returns the stream that the request's subject names.
func (e *engine) stream(r *apiRequest) (*stream, *apiError) {
	if s := e.streams[r.names[0]]; s != nil {
		return s, nil
	}
	return nil, errNoStream
}

// sorted returns the values of a map, sorted by key.
func sorted[T any](m map[string]T) []T {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	list := make([]T, len(names))
	for i, name := range names {
		list[i] = m[name]
	}
	return list
}

var errAnswerTooLarge = apiErrorf(400, errBadRequest.ErrCode, "the answer is too large, maximum allowed is %d bytes", maxMessage)
