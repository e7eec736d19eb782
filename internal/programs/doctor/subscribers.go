package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// checkSubscribers checks all connected clients with a matching subscription.
func (d *diagnosis) checkSubscribers() {
	accounts := make(map[string]int) // number of matching subscriptions by account
	for s := range d.current.Servers {
		server := &d.current.Servers[s]
		for c := range server.Clients {
			client := &server.Clients[c]
			if client.Stop != nil {
				continue
			}
			var matching, sameSubject []Subscriber
			for _, sub := range client.Subs {
				if d.arrivesAs(client.account(), sub.Subject) != "" {
					matching = append(matching, newSubscriber(server, client, sub))
				} else if overlap(sub.Subject, d.subject) {
					sameSubject = append(sameSubject, newSubscriber(server, client, sub))
				}
			}
			switch {
			case len(matching) > 0:
				accounts[client.account()] += len(matching)
				d.matched += len(matching)
				d.checkClient(server, client, matching)
			case len(sameSubject) > 0 && !d.inAccount(client):
				d.add(Finding{Kind: kindAccount, Client: &sameSubject[0],
					Text:   fmt.Sprintf("%s is subscribed in another account, %s", client.name(), printable(client.account())),
					Remedy: "messages do not pass between accounts, unless one exports the subject and the other imports it"})
			case len(sameSubject) > 0:
				d.add(Finding{Level: Warning, Kind: kindMapping, Client: &sameSubject[0],
					Text:   fmt.Sprintf("%s is subscribed to %s, but a mapping gives the messages another subject", client.name(), printable(sameSubject[0].Subject)),
					Remedy: "subscribe to the new subject, or change the mappings of the account"})
			}
		}
	}
	if d.account == "" && len(accounts) > 1 {
		names := slices.Sorted(maps.Keys(accounts))
		d.add(Finding{Kind: kindAccount,
			Text: fmt.Sprintf("the subscribers are in %d accounts: %s; each receives only messages that its own account publishes or imports",
				len(names), printable(strings.Join(names, ", "))),
			Remedy: "pass the account in which the messages are published: --account NAME"})
	}
}

// newSubscriber describes one subscription of a client, for a report.
func newSubscriber(server *Server, c *Client, sub Subscription) Subscriber {
	return Subscriber{
		Name: c.Name, User: c.User, Account: c.account(), Address: c.address(), Server: cmp.Or(server.Name, server.ID), CID: c.CID,
		Subject: sub.Subject, Queue: sub.Queue, Since: c.Start, Active: c.Active, Ended: c.Stop, Pending: c.Pending, Messages: sub.Msgs,
		now: server.Now,
	}
}

// checkClient checks the connection of a client, and whether its JWT allows it to receive the subject.
// matching has the client's subscriptions that match the subject.
func (d *diagnosis) checkClient(server *Server, c *Client, matching []Subscriber) {
	state, why := stateOf(server, c, d.compareWithPrevious(server, c))
	for i := range matching {
		matching[i].State = state
	}
	d.report.Subscribers = append(d.report.Subscribers, matching...)
	// The Kind of such a finding is the state itself, such as "deaf".
	f := Finding{Level: Critical, Kind: state, Client: &matching[0], Text: c.name() + " " + why}
	switch state {
	case deaf:
		f.Remedy = "check its program, its host and the network"
		if slices.ContainsFunc(matching, func(s Subscriber) bool { return s.Queue != "" }) {
			f.Remedy += "; until the server disconnects it, the server sends it part of the queue group's messages, and they are lost"
		}
	case stuck:
		f.Remedy = "its program hangs, perhaps in a message handler, or its host is down: check both"
		if strings.HasSuffix(why, hostAnswers) {
			f.Remedy = "its program hangs, perhaps in a message handler: check the program"
		}
	case slow:
		f.Level, f.Remedy = Warning, "it receives messages late, and the server disconnects it if too much is queued: make it faster, or add members to its queue group"
	}
	if state == deaf || state == stuck || state == slow {
		d.add(f)
	}
	subject := d.arrivesAs(c.account(), matching[0].Subject)
	for _, denied := range c.deniedByJWT() {
		if pattern, queue, _ := strings.Cut(denied, " "); queue == "" && covers(pattern, subject) {
			d.add(Finding{Level: Critical, Kind: kindForbidden, Client: &matching[0],
				Text:   fmt.Sprintf("%s is subscribed, but has no permission to receive %s: its JWT denies %s", c.name(), printable(subject), printable(pattern)),
				Remedy: "change the permissions in its JWT"})
		}
	}
}
