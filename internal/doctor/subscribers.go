package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	subjects "vigil/internal/protocol/subject"
)

// subscribed is an open connection with subscriptions that get the messages.
type subscribed struct {
	server     *Server
	client     *Client
	matching   []Subscriber
	state, why string
}

// checkSubscribers checks all connected clients with a matching subscription.
func (d *diagnosis) checkSubscribers() {
	accounts := make(map[string]bool) // with a matching subscription
	var found []subscribed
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
				} else if subjects.Overlap(sub.Subject, d.subject) {
					sameSubject = append(sameSubject, newSubscriber(server, client, sub))
				}
			}
			switch {
			case len(matching) > 0:
				accounts[client.account()] = true
				state, why := stateOf(server, client, d.compareWithPrevious(server, client))
				found = append(found, subscribed{server, client, matching, state, why})
			case len(sameSubject) > 0 && d.isRelay(subscribed{server: server, client: client}): // a server subscribes to the subjects that it maps
			case len(sameSubject) > 0 && !d.inAccount(client):
				d.add(Finding{Kind: kindAccount, Client: &sameSubject[0],
					Text:   fmt.Sprintf("%s is subscribed in another account, %s", client.name(), printable(d.current.accountName(client.account()))),
					Remedy: "messages do not pass between accounts, unless one exports the subject and the other imports it"})
			case len(sameSubject) > 0:
				d.add(Finding{Level: Warning, Kind: kindMapping, Client: &sameSubject[0],
					Text:   fmt.Sprintf("%s is subscribed to %s, but a mapping gives the messages another subject", client.name(), printable(sameSubject[0].Subject)),
					Remedy: "subscribe to the new subject, or change the mappings of the account"})
			}
		}
	}
	d.listSubscribers(found)
	if d.account == "" && len(accounts) > 1 {
		var names []string
		for key := range accounts {
			names = append(names, d.current.accountName(key))
		}
		slices.Sort(names)
		d.add(Finding{Kind: kindAccount,
			Text: fmt.Sprintf("the subscribers are in %d accounts: %s; each receives only messages that its own account publishes or imports",
				len(names), printable(strings.Join(names, ", "))),
			Remedy: passAccount})
	}
}

// newSubscriber describes one subscription of a client, for a report.
func newSubscriber(server *Server, c *Client, sub Subscription) Subscriber {
	return Subscriber{
		Name: c.Name, User: c.User, Account: c.account(), Address: c.address(), Server: cmp.Or(server.Name, server.ID), CID: c.CID,
		Subject: sub.Subject, Queue: sub.Queue, Since: c.Start, Active: c.Active, Ended: c.Stop, Pending: c.queued(), Messages: sub.Msgs,
		now: server.Now,
	}
}

// listSubscribers checks the connections, and adds their subscriptions to the report. A subscription that a client has
// at two servers is listed once, with the better state.
func (d *diagnosis) listSubscribers(found []subscribed) {
	type key struct{ owner, subject, queue string }
	single := make(map[key][]int) // indexes of the subscribers that have no second server yet
	slices.SortStableFunc(found, func(a, b subscribed) int {
		return cmp.Compare(slices.Index(states, b.state), slices.Index(states, a.state))
	})
	servers := d.serversOfGroups(found)
	hasEndpoint := slices.ContainsFunc(found, func(conn subscribed) bool { return !d.isRelay(conn) })
	for _, conn := range found {
		if hasEndpoint && d.isRelay(conn) { // the list has the subscribers themselves
			d.checkState(conn, false)
			continue
		}
		isCovered := true
		for _, sub := range conn.matching {
			sub.State = conn.state
			d.checkDenial(conn.server, conn.client, &sub)
			d.checkReach(conn.client.name(), interest{
				server: conn.server, account: sub.Account, pattern: sub.Subject, subject: d.arrivesAs(sub.Account, sub.Subject),
				leaf: conn.server.leafOf(conn.client), via: conn.server.leafEndOf(conn.client),
				isRelay: d.isRelay(conn), queue: sub.Queue, membersAt: servers[sub.group()],
			}, &sub)
			k := key{d.owners[conn.client], sub.Subject, sub.Queue}
			if listed := single[k]; len(listed) > 0 && d.report.Subscribers[listed[0]].Server != sub.Server {
				first := &d.report.Subscribers[listed[0]]
				first.SecondServer, single[k] = sub.Server, listed[1:]
				isCovered = isCovered && sub.Queue == "" && first.State != deaf && first.State != stuck
				continue
			}
			isCovered, single[k] = false, append(single[k], len(d.report.Subscribers))
			d.report.Subscribers = append(d.report.Subscribers, sub)
		}
		d.checkState(conn, isCovered)
	}
	d.matched, d.hasOnlyRelays = len(d.report.Subscribers), len(found) > 0 && !hasEndpoint
}

// isRelay reports whether conn is a leaf connection to a server whose own clients were checked.
func (d *diagnosis) isRelay(conn subscribed) bool {
	leaf := conn.server.leafOf(conn.client)
	if leaf == nil && conn.client.Kind != leafKind {
		return false
	}
	isChecked := func(c Client) bool { return len(d.targets[c.account()]) > 0 } // the account may have another name there
	leadsBack := func(c Client) bool { return c.Kind == leafKind && c.Stop == nil && c.Name == conn.server.Name }
	return slices.ContainsFunc(d.current.Servers, func(s Server) bool {
		switch {
		case leaf != nil:
			return s.Name == leaf.Name && slices.ContainsFunc(s.Clients, isChecked)
		case conn.client.Name != "": // an ordinary user sees only the clients, and only the hub's end has a name
			return s.Name == conn.client.Name && slices.ContainsFunc(s.Clients, isChecked)
		}
		return slices.ContainsFunc(s.Clients, leadsBack)
	})
}

// leafKind is the Kind of a leaf connection in a list of clients.
const leafKind = "Leafnode"

type queueGroup struct{ account, subject, name string }

func (s Subscriber) group() queueGroup { return queueGroup{s.Account, s.Subject, s.Queue} }

// serversOfGroups returns the IDs of the servers at which each queue group has a member.
func (d *diagnosis) serversOfGroups(found []subscribed) map[queueGroup][]string {
	servers := make(map[queueGroup][]string)
	for _, conn := range found {
		for _, sub := range conn.matching {
			if g := sub.group(); g.name != "" && !d.isRelay(conn) && !slices.Contains(servers[g], conn.server.ID) {
				servers[g] = append(servers[g], conn.server.ID)
			}
		}
	}
	return servers
}

// checkState reports a connection that is deaf, stuck or slow.
func (d *diagnosis) checkState(conn subscribed, isCovered bool) {
	conn.matching[0].State = conn.state
	isInGroup := slices.ContainsFunc(conn.matching, func(s Subscriber) bool { return s.Queue != "" })
	if f := stateFinding(conn.client.name(), conn.state, conn.why, isInGroup, isCovered); f.Level > Note {
		f.Client = &conn.matching[0]
		d.add(f)
	}
}

// stateFinding returns the finding for a result of stateOf, or the zero value for a healthy client. isCovered means that
// another connection of the client gets the same messages, and is neither deaf nor stuck.
func stateFinding(name, state, why string, isInGroup, isCovered bool) Finding {
	// The Kind of such a finding is the state itself, such as "deaf".
	f := Finding{Level: Critical, Kind: state, Text: name + " " + why}
	switch state {
	case deaf:
		f.Text = name + " is stale: it " + why
		f.Remedy = "check its program, its host and the network"
		if isInGroup {
			f.Remedy += "; until the server disconnects it, the server sends it part of the queue group's messages, and they are lost"
		}
		if isCovered {
			f.Level, f.Text = Warning, f.Text+"; it also subscribes at another server"
		}
	case stuck:
		f.Remedy = "its program hangs, perhaps in a message handler, or its host is down: check both"
		if strings.HasSuffix(why, hostAnswers) {
			f.Remedy = "its program hangs, perhaps in a message handler: check the program"
		}
	case slow:
		f.Level, f.Remedy = Warning, "it receives messages late, and the server disconnects it if too much is queued: make it faster"
		if isInGroup {
			f.Remedy += ", or add members to its queue group"
		}
	default:
		return Finding{}
	}
	return f
}
