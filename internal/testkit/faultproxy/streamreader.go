package faultproxy

//vigil:pure

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/subject"
)

// This file finds out which subjects a connection reads from streams. Such a reader subscribes only to an
// inbox, and its pull requests name only a consumer. The consumer's filters are in the answers of the
// JetStream API, which also pass the proxy.

const (
	// answerPrefix is the beginning of each answer of the JetStream API, at nats-server and at Vigil's broker.
	answerPrefix = `{"type":"io.nats.jetstream.api.v1.`
	// pullVerb comes before the names in the subject of a pull request. The tokens before it depend on the
	// domain, and on the imports of the account.
	pullVerb = ".CONSUMER.MSG.NEXT."
	// maxCatalog is the maximum number of streams, and of consumers, that are remembered. Later ones are not learned.
	maxCatalog = 1 << 16
)

// isAPIAnswer reports whether payload begins like an answer of the JetStream API.
func isAPIAnswer(payload []byte) bool { return bytes.HasPrefix(payload, []byte(answerPrefix)) }

// consumerID identifies a consumer, but not its account or its domain.
type consumerID struct{ stream, name string }

// consumerOfPull returns the consumer that the subject of a pull request names. ok is false for other subjects.
func consumerOfPull(subj string) (id consumerID, ok bool) {
	_, names, isPull := strings.Cut(subj, pullVerb)
	stream, name, hasBoth := strings.Cut(names, ".")
	return consumerID{stream, name}, isPull && hasBoth
}

// catalog has the streams and consumers of the API's answers, on all connections. A later answer replaces an
// earlier one. The catalog outlives a restart, because a reader may then pull without another request to the API.
type catalog struct {
	subjects map[string][]string     // by stream; empty if the stream may store any subject
	filters  map[consumerID][]string // ">" for a consumer without a filter
}

func newCatalog() catalog {
	return catalog{subjects: make(map[string][]string), filters: make(map[consumerID][]string)}
}

// streamAnswer is the description of a stream in an answer.
type streamAnswer struct {
	Config jsapi.StreamConfig `json:"config"`
}

// consumerAnswer is the description of a consumer in an answer.
type consumerAnswer struct {
	Stream string               `json:"stream_name"`
	Name   string               `json:"name"`
	Config jsapi.ConsumerConfig `json:"config"`
}

// learn adds the streams or consumers in an answer of the API. It ignores other texts.
func (c catalog) learn(answer string) {
	kind, _, _ := strings.Cut(strings.TrimPrefix(answer, answerPrefix), `_response"`)
	switch kind {
	case "stream_create", "stream_update", "stream_info":
		c.addStream(decodeAnswer[streamAnswer](answer))
	case "consumer_create", "consumer_info":
		c.addConsumer(decodeAnswer[consumerAnswer](answer))
	case "consumer_list":
		for _, consumer := range decodeAnswer[struct{ Consumers []consumerAnswer }](answer).Consumers {
			c.addConsumer(consumer)
		}
	}
}

// decodeAnswer parses an answer. The result has no names if the answer is an error, or is not JSON.
func decodeAnswer[T any](answer string) (parsed T) {
	_ = json.Unmarshal([]byte(answer), &parsed)
	return parsed
}

func (c catalog) addStream(s streamAnswer) {
	subjects := s.Config.Subjects
	if s.Config.Mirror != nil || len(s.Config.Sources) > 0 || s.Config.Transform != nil {
		subjects = nil
	}
	if s.Config.Name != "" {
		putBounded(c.subjects, s.Config.Name, subjects)
	}
}

func (c catalog) addConsumer(consumer consumerAnswer) {
	filters := consumer.Config.Filters
	switch {
	case consumer.Config.Filter != "":
		filters = []string{consumer.Config.Filter}
	case len(filters) == 0:
		filters = []string{">"}
	}
	if consumer.Name != "" {
		putBounded(c.filters, consumerID{consumer.Stream, consumer.Name}, filters)
	}
}

// putBounded sets an entry, unless it is a new one and m has maxCatalog entries.
func putBounded[K comparable](m map[K][]string, key K, subjects []string) {
	if _, isKnown := m[key]; isKnown || len(m) < maxCatalog {
		m[key] = subjects
	}
}

// delivers reports whether a consumer delivers all messages to wanted that its stream stores. It returns false
// if the stream is known to store none of them. wanted may have wildcards.
func (c catalog) delivers(id consumerID, wanted string) bool {
	stored := c.subjects[id.stream]
	mayStore := len(stored) == 0 || slices.ContainsFunc(stored, func(s string) bool { return subject.Overlap(s, wanted) })
	return mayStore && slices.ContainsFunc(c.filters[id], func(filter string) bool { return subject.Covers(filter, wanted) })
}

// describe names a consumer and its filters in a sentence.
func (c catalog) describe(id consumerID) string {
	name := fmt.Sprintf("consumer %s of stream %s", id.name, id.stream)
	filters, isKnown := c.filters[id]
	switch {
	case !isKnown:
		return name + " with an unknown filter"
	case slices.Equal(filters, []string{">"}):
		return name + " without a filter"
	}
	return name + " with the filter " + strings.Join(filters, " or ")
}

// pulls has one pull request of a connection for each consumer. The broker accepts or refuses it like a SUB. The
// zero value has none.
type pulls struct {
	byConsumer map[consumerID]*subscription
}

// add records a published message. It returns the request if the broker's answer must be checked: for the first
// pull request to a consumer, and after a refused one. Otherwise it returns nil.
func (p *pulls) add(subj, reply string) *subscription {
	id, isPull := consumerOfPull(subj)
	if !isPull || len(p.byConsumer) == recordSubs {
		return nil
	}
	if earlier := p.byConsumer[id]; earlier != nil && earlier.mayBeInEffect() {
		earlier.reply = reply
		return nil
	}
	if p.byConsumer == nil {
		p.byConsumer = make(map[consumerID]*subscription)
	}
	request := &subscription{subject: subj, isPull: true, reply: reply}
	p.byConsumer[id] = request
	return request
}

// refuse records that the broker has sent status 503 to a reply subject.
func (p *pulls) refuse(reply string) {
	for _, request := range p.byConsumer {
		if request.reply == reply {
			request.refusal = "status 503, so the consumer or its stream may be gone"
		}
	}
}

// covering returns the oldest accepted request to a consumer that delivers the messages to wanted, or nil.
func (p *pulls) covering(known catalog, wanted string) (oldest *subscription) {
	for id, request := range p.byConsumer {
		isOlder := oldest == nil || request.accepted.Before(oldest.accepted)
		if isOlder && request.inEffect() && known.delivers(id, wanted) {
			oldest = request
		}
	}
	return oldest
}

// text names the consumers, as the end of a sentence. It returns "" if there are none.
func (p *pulls) text(known catalog) string {
	if len(p.byConsumer) == 0 {
		return ""
	}
	ids := slices.SortedFunc(maps.Keys(p.byConsumer), func(a, b consumerID) int {
		return slices.Compare([]string{a.stream, a.name}, []string{b.stream, b.name})
	})
	return ", and pulls from " + joinSome(ids, func(id consumerID) string {
		if request := p.byConsumer[id]; request.isRefused() {
			return clip(known.describe(id)) + clip(" (the broker has refused it: "+request.refusal+")")
		}
		return clip(known.describe(id))
	})
}
