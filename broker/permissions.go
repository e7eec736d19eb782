package broker

//vigil:pure

import (
	"fmt"
	"strings"
	"time"

	"vigil/internal/subject"
)

// permissions are a user's Permissions in a form that is quick to check. nil allows everything.
// Publishers check a subject once and cache the result with its route.
type permissions struct {
	publish, subscribe rules
	// responses are the limits for publishing to reply subjects. nil allows none.
	responses *Responses
}

// rules are the permissions for publishing or for subscribing.
type rules struct {
	allow, deny ruleSet
	// denyByDefault is set if only the subjects in allow are allowed, even if there are none.
	denyByDefault bool
}

// ruleSet is an index of rules. The key is the part of a rule's subject before the first wildcard: "orders."
// for orders.*, and "orders.new" for orders.new. So a check is quick even with thousands of rules.
type ruleSet map[string][]rule

// rule is a subject, which may have wildcards, and a queue group. Without a queue group it applies
// to all queue groups and to plain subscriptions.
type rule struct{ subject, queue string }

// These are the defaults of Responses, as in nats-server.
const (
	defaultMaxResponses    = 1
	defaultResponseExpires = 2 * time.Minute
)

func newPermissions(p *Permissions) *permissions {
	if p == nil {
		return nil
	}
	perms := &permissions{publish: newRules(p.Publish), subscribe: newRules(p.Subscribe)}
	if p.Responses != nil {
		responses := *p.Responses
		responses.Max = orDefault(responses.Max, defaultMaxResponses)
		responses.Expires = orDefault(responses.Expires, defaultResponseExpires)
		// As in nats-server, allow_responses forbids publishing to other subjects, unless they are
		// allowed explicitly.
		perms.responses, perms.publish.denyByDefault = &responses, true
	}
	return perms
}

func newRules(s Subjects) rules {
	return rules{allow: parseRules(s.Allow), deny: parseRules(s.Deny), denyByDefault: len(s.Allow) > 0}
}

func parseRules(patterns []string) ruleSet {
	set := make(ruleSet)
	for _, text := range patterns {
		if r, err := parseRule(text); err == nil { // Permissions.validate has reported errors
			prefix := subject.LiteralPrefix(r.subject)
			set[prefix] = append(set[prefix], r)
		}
	}
	return set
}

// mayPublish reports whether the client may publish to a subject at any time. If not, it may still be
// allowed to reply to a request, see allowedReplies.
func (p *permissions) mayPublish(subj []byte) bool {
	return p == nil || p.publish.allows(subj, nil)
}

// maySubscribe reports whether the client may subscribe to a subject. The queue is empty for a
// plain subscription. As in nats-server, a wildcard subject is checked like any other subject.
// mayReceive then checks each message.
func (p *permissions) maySubscribe(pattern, queue []byte) bool {
	return p == nil || p.subscribe.allows(pattern, queue)
}

// mayReceive reports whether a matching subscription may receive messages of a subject. A wildcard
// subscription only receives messages of subjects to which the client may also subscribe without a
// wildcard.
func (p *permissions) mayReceive(subj []byte, queue string) bool {
	return p == nil || p.subscribe.allows(subj, []byte(queue))
}

// allows reports whether the rules allow a subject. queue is the queue group of a subscription. It is
// empty for a plain subscription, and for publishing.
func (r *rules) allows(subj, queue []byte) bool {
	if r.denyByDefault {
		plain, grouped, named := r.allow.match(subj, queue)
		// If a subject has rules for certain queue groups, only these groups are allowed.
		if allowed := plain && !grouped || named; !allowed {
			return false
		}
	}
	plain, _, named := r.deny.match(subj, queue)
	return !plain && !named
}

// match reports which kinds of rules match a subject: plain are rules without a queue group,
// grouped are rules with any queue group, and named are rules with this queue group. If queue is
// empty, grouped and named are false.
func (s ruleSet) match(subj, queue []byte) (plain, grouped, named bool) {
	if len(s) == 0 {
		return false, false, false
	}
	for i := range len(subj) + 1 {
		if i > 0 && i < len(subj) && subj[i-1] != '.' {
			continue // no prefix ends here
		}
		for _, r := range s[string(subj[:i])] {
			switch {
			case !subject.Match(r.subject, subj):
			case r.queue == "":
				plain = true
			case len(queue) > 0:
				grouped = true
				named = named || r.queue == string(queue) || subject.Match(r.queue, queue)
			}
		}
	}
	return plain, grouped, named
}

// parseRule parses a permission: a subject such as "orders.*", or a subject and a queue group such as
// "orders.* workers".
func parseRule(text string) (r rule, err error) {
	fields := strings.Fields(text)
	if len(fields) == 0 || len(fields) > 2 {
		return r, fmt.Errorf("%q: want a subject, or a subject and a queue group", text)
	}
	for _, field := range fields {
		if err := subject.CheckPattern(field); err != nil {
			return r, err
		}
	}
	r.subject = fields[0]
	if len(fields) == 2 {
		r.queue = fields[1]
	}
	return r, nil
}

// validate returns an error for the first invalid permission.
func (p *Permissions) validate() error {
	if p == nil {
		return nil
	}
	for _, list := range []struct {
		name     string
		patterns []string
		queues   bool // the permissions may have queue groups
	}{
		{"Publish.Allow", p.Publish.Allow, false},
		{"Publish.Deny", p.Publish.Deny, false},
		{"Subscribe.Allow", p.Subscribe.Allow, true},
		{"Subscribe.Deny", p.Subscribe.Deny, true},
	} {
		for _, text := range list.patterns {
			r, err := parseRule(text)
			if err == nil && r.queue != "" && !list.queues {
				err = fmt.Errorf("%q: only subscriptions have queue groups", text)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", list.name, err)
			}
		}
	}
	return nil
}
