//go:build slow

package access

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// outcomes has the result of each action at one server.
type outcomes map[string]string

// A scenario runs the clients of a setup at one server.
type scenario struct {
	*setup
	t        *testing.T
	url      string
	owner    *client
	help     subscription // the owner's service
	streams  *streams
	phase    string
	outcomes outcomes
}

// A session has the connections of one user.
type session struct {
	*client
	user, name string
	inbox      subscription
	// logging is the connection of the loggers. After a wildcard subscription, nats-server applies the deny rules to all
	// deliveries of a connection, also to those for an inbox.
	logging *client
	loggers []subscription
	readers []reader
}

func (s *session) startLoggers() {
	s.loggers = nil
	for _, subject := range []string{">", "orders.*", "events.>", "events.secret"} {
		s.loggers = append(s.loggers, s.logging.subscribe(subject))
	}
}

// observe starts a server, and tries all actions before and after a reload.
func observe(t *testing.T, s *setup, kind serverKind) outcomes {
	url, apply := kind.run(t, s)
	sc := &scenario{setup: s, t: t, url: url, outcomes: make(outcomes), phase: "before the reload"}
	sc.owner = sc.connect("owner")
	sc.help = sc.owner.subscribe("help")
	sc.streams = newStreams(t, sc.owner, s.Domain, sc.record)
	sessions := sc.openSessions("old")
	if s.ByReload {
		testenv.Must(t, apply(s.before))
	}
	if s.Expiring != nothingExpires {
		sc.awaitExpiry(sessions)
		sessions = append(sessions, sc.openSessions("late")...)
	}
	sc.tryAll(sessions)

	sc.phase = "after the reload"
	sc.streams.consumeDuring(func() error { return apply(s.after) })
	if kind.mustResubscribe && s.Login == byJWT {
		for _, old := range sessions {
			old.startLoggers()
		}
	}
	sc.tryAll(append(sessions, sc.openSessions("new")...))
	return sc.outcomes
}

func (sc *scenario) record(s *session, action, outcome string) {
	sc.outcomes[sc.phase+": "+s.name+" "+action] = outcome
}

func (sc *scenario) connect(user string) *client { return connect(sc.t, sc.url, sc.logins[user]) }

func (sc *scenario) openSessions(age string) (sessions []*session) {
	for _, user := range append([]string{"visitor"}, restricted...) {
		s := &session{client: sc.connect(user), logging: sc.connect(user), user: user, name: age + "-" + user}
		s.inbox = s.subscribe(nats.NewInbox())
		s.startLoggers()
		sessions = append(sessions, s)
	}
	return sessions
}

// awaitExpiry waits until the server has closed the expired clients, or has removed the expired imports.
func (sc *scenario) awaitExpiry(sessions []*session) {
	for _, s := range sessions {
		switch {
		case sc.Expiring == userExpires && s.user == "ann", sc.Expiring == accountExpires && accountOf[s.user] == guest:
			for _, c := range []*client{s.client, s.logging} {
				testenv.Eventually(sc.t, "the expiry of "+s.user, func() bool { return c.Conn == nil || c.IsClosed() })
			}
		case sc.Expiring == activationsExpire && s.user == "visitor":
			events := s.logging.subscribe("events.tick")
			importsHaveEnded := func() bool {
				sc.owner.mustSend(sc.t, "events.tick")
				s.send("help", s.inbox.subject)
				return len(sc.help.drain())+len(events.drain()) == 0
			}
			hasEnded := importsHaveEnded() // also fills the caches of routes
			if hasEnded && time.Now().Before(sc.expires) {
				sc.t.Error("the imports ended before their activations expired")
			}
			time.Sleep(time.Until(sc.expires)) // the expiry is the subject
			testenv.Eventually(sc.t, "the expiry of the activations", importsHaveEnded)
		}
	}
	time.Sleep(time.Until(sc.expires.Add(time.Second))) // nats-server accepts a JWT during the second of its expiry
}

func (sc *scenario) tryAll(sessions []*session) {
	for mistake, login := range sc.wrongLogins {
		if connect(sc.t, sc.url, login).isConnected() {
			sc.t.Errorf("%s: a client has logged in with %s", sc.phase, mistake)
		}
	}
	var connected, inShop []*session
	for _, s := range sessions {
		if !s.isConnected() {
			continue
		}
		sc.record(s, "is connected", succeeded)
		connected = append(connected, s)
		if accountOf[s.user] == shop {
			inShop = append(inShop, s)
		}
		for _, logger := range s.loggers {
			logger.drain()
		}
	}
	sc.owner.mustSend(sc.t, "events.open")
	sc.owner.mustSend(sc.t, "events.secret")
	sc.streams.tryConsumers(connected)
	for _, s := range connected {
		sc.recordLogs(s)
	}
	for _, s := range connected {
		sc.tryService(s)
	}
	for _, s := range inShop {
		sc.streams.tryRequests(s)
		sc.streams.tryObjects(s)
	}
}

// recordLogs records which of the owner's subjects each logger has received, directly or from a consumer.
func (sc *scenario) recordLogs(s *session) {
	for _, logger := range s.loggers {
		messages := logger.drain()
		for _, subject := range []string{"events.open", "events.secret", "orders.new", "orders.secret"} {
			if slices.ContainsFunc(messages, func(m *nats.Msg) bool { return m.Subject == subject }) {
				sc.record(s, "receives "+subject+" on "+logger.subject, succeeded)
			}
		}
	}
}

func (sc *scenario) tryService(s *session) {
	s.inbox.drain()
	outcome := s.send("help", s.inbox.subject)
	requests := sc.help.drain()
	for _, m := range requests {
		sc.owner.mustSend(sc.t, m.Reply)
	}
	isStatus := func(m *nats.Msg) bool { return len(m.Data) == 0 }
	replies := slices.DeleteFunc(s.inbox.drain(), isStatus)
	sc.record(s, "calls the service", fmt.Sprintf("%s, %d requests, %d replies", outcome, len(requests), len(replies)))
}
