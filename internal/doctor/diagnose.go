package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// maxDisconnectAge is how long after a disconnect the doctor still reports it.
	maxDisconnectAge = time.Hour
	// stuckAfter is how long a client may read nothing while data is queued for it. After that it counts
	// as stuck.
	stuckAfter = 500 * time.Millisecond
	// slowBacklog is the number of queued bytes from which a client counts as slow.
	slowBacklog = 64 << 10
	// deadRetransmits is the number of TCP retransmissions after which the client's host counts as
	// down. On a fast network they take about 1.5 s.
	deadRetransmits = 3
)

// diagnosis builds a report. Its methods add findings to it.
type diagnosis struct {
	subject  string // the subject to which messages are published
	account  string // the account in which they are published; "" for any
	current  *Snapshot
	previous *Snapshot // nil without an earlier snapshot
	report   Report
	matched  int // number of subscriptions in account that match subject
}

// Diagnose reports why subscribers to subject may receive nothing. subject may contain wildcards.
//
// account is the account in which the messages are published. "" is the account of the current user or,
// if that is unknown, any account. previous is an earlier snapshot, or nil. Diagnose sets StuckSince
// and SlowSince of the clients in current. To keep these times, pass current as previous in the next
// call.
func Diagnose(subject, account string, current, previous *Snapshot) Report {
	account = cmp.Or(account, current.Account)
	d := diagnosis{subject: subject, account: account, current: current, previous: previous, report: Report{
		Time: current.At, Subject: subject, Findings: []Finding{}, Subscribers: []Subscriber{}, Unseen: slices.Clone(current.Unseen),
	}}
	for _, failure := range current.Unreachable {
		d.add(Finding{Level: Warning, Kind: kindServer, Text: failure, Remedy: "check that the server runs; its clients are missing from this report"})
	}
	if current.ConnectionLoss != "" {
		// Without a connection, no server lists its clients. The finding below has the reason, so remove
		// subscribersUnknown, which blames the user's permissions.
		d.report.Unseen = slices.DeleteFunc(d.report.Unseen, func(unseen string) bool { return unseen == subscribersUnknown })
		d.add(Finding{Level: Critical, Kind: kindServer, Text: current.ConnectionLoss,
			Remedy: "check that the server runs and can be reached; other clients have probably lost their connection, too"})
	}
	d.checkPermissions()
	d.reportProbe()
	d.checkSubscribers()
	failedLogins := d.checkDisconnected()
	if len(current.Servers) > 0 && d.matched == 0 {
		d.add(Finding{Level: Critical, Kind: kindNobody, Text: "there are no subscribers to " + printable(subject) + d.accountSuffix()})
		d.reportIdle()
	}
	d.checkSimilar()
	d.checkStreams()
	// Failed logins come last, because they may have nothing to do with the subject.
	d.report.Findings = append(d.report.Findings, failedLogins...)
	d.finish()
	return d.report
}

func (d *diagnosis) add(f Finding) { d.report.Findings = append(d.report.Findings, f) }

// accountSuffix returns the end of a sentence, such as " in account APP". It is "" if the server has no
// accounts.
func (d *diagnosis) accountSuffix() string {
	if d.account == "" || d.account == globalAccount {
		return ""
	}
	return " in account " + printable(d.account)
}

// inAccount reports whether the client is in the account in which the messages are published.
func (d *diagnosis) inAccount(c *Client) bool { return d.account == "" || c.account() == d.account }

// finish sorts the findings and subscribers, the worst first, and sets the summary.
func (d *diagnosis) finish() {
	r := &d.report
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	slices.SortStableFunc(r.Subscribers, func(a, b Subscriber) int {
		return cmp.Compare(slices.Index(states, a.State), slices.Index(states, b.State))
	})
	quietCount := 0
	for _, s := range r.Subscribers {
		if s.State == quiet {
			quietCount++
		}
	}
	if quietCount > 0 {
		r.Unseen = append(r.Unseen, "whether the quiet subscribers still read: nats-server detects a dead client only after minutes; run this command on the server's host with --probe, and the kernel shows it within seconds")
	}
	// Without a list of the clients, the result of --probe also shows whether there is a subscriber.
	subscribersKnown := len(d.current.Servers) > 0 || d.current.Probe != nil && d.current.Probe.Error == ""
	switch {
	case len(r.Findings) > 0 && r.Findings[0].Level > Note:
		r.Status, r.Summary = r.Findings[0].Level, r.Findings[0].Text
	case !subscribersKnown:
		r.Status, r.Summary = Unknown, "the server did not list the subscribers"
	case quietCount == 1 && d.matched == 1:
		r.Summary = "there is a subscriber; nats-server does not report whether it still reads"
	case quietCount > 0 && quietCount == d.matched:
		r.Summary = fmt.Sprintf("there are %d subscribers; nats-server does not report whether they still read", d.matched)
	case quietCount > 0:
		r.Summary = fmt.Sprintf("there are %d subscribers; nats-server does not report whether %d of them still read", d.matched, quietCount)
	case d.matched == 1:
		r.Summary = "there is a subscriber, and no problem was found"
	case d.matched > 1:
		r.Summary = fmt.Sprintf("there are %d subscribers, and no problem was found", d.matched)
	default: // only --probe has shown that there is a subscriber
		r.Summary = "there is at least one subscriber"
	}
}

// checkPermissions reports whether the current user lacks the permission to subscribe or to publish to
// the subject.
func (d *diagnosis) checkPermissions() {
	name, permissions := "this user", &Permissions{} // empty permissions allow everything
	if u := d.current.User; u != nil {
		if u.Name != "" {
			name = "user " + printable(u.Name)
		}
		if u.Permissions != nil {
			permissions = u.Permissions
		}
	}
	const remedy = "change its permissions on the server, or log in as another user"
	refused := d.current.Refused
	if ok, rule := permissions.Subscribe.allows(d.subject); !ok {
		refused = rule
	}
	if refused != "" {
		d.add(Finding{Level: Critical, Kind: kindForbidden,
			Text:   fmt.Sprintf("%s has no permission to subscribe to %s: %s", name, printable(d.subject), refused),
			Remedy: remedy + "; a client whose subscription is refused stays connected, but receives nothing"})
	}
	if ok, rule := permissions.Publish.allows(d.subject); !ok {
		d.add(Finding{Level: Warning, Kind: kindForbidden,
			Text:   fmt.Sprintf("%s has no permission to publish to %s: %s", name, printable(d.subject), rule),
			Remedy: remedy})
	}
}

// reportProbe reports the result of --probe.
func (d *diagnosis) reportProbe() {
	p := d.current.Probe
	if p == nil {
		return
	}
	f := Finding{Kind: kindProbe}
	switch {
	case p.Error != "":
		f.Level, f.Text = Critical, "the probe message could not be published: "+p.Error
	case p.Nobody:
		f.Level, f.Text = Critical, "the probe message reached no subscriber: the server has no matching subscription"
	case p.Stream != "":
		f.Text = "the probe message was stored in stream " + printable(p.Stream)
	case p.Replies > 0:
		f.Text = fmt.Sprintf("the probe message was answered; replies: %d", p.Replies)
	default:
		f.Text = "the server found a subscriber for the probe message; there was no reply, which is normal unless the subscriber answers requests"
	}
	d.add(f)
}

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
			var matching []Subscriber
			for _, sub := range client.Subs {
				if overlap(sub.Subject, d.subject) {
					matching = append(matching, newSubscriber(server, client, sub))
				}
			}
			if len(matching) == 0 {
				continue
			}
			accounts[client.account()] += len(matching)
			if d.inAccount(client) {
				d.matched += len(matching)
				d.checkClient(server, client, matching)
			} else {
				d.add(Finding{Kind: kindAccount, Client: &matching[0],
					Text:   fmt.Sprintf("%s is subscribed in another account, %s", client.name(), printable(client.account())),
					Remedy: "messages do not pass between accounts, unless one exports the subject and the other imports it"})
			}
		}
	}
	if d.account == "" && len(accounts) > 1 {
		names := slices.Sorted(maps.Keys(accounts))
		d.add(Finding{Kind: kindAccount,
			Text: fmt.Sprintf("the subscribers are in %d accounts: %s; each receives only messages that are published in its own account",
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
	for _, denied := range c.deniedByJWT() {
		if pattern, queue, _ := strings.Cut(denied, " "); queue == "" && covers(pattern, d.subject) {
			d.add(Finding{Level: Critical, Kind: kindForbidden, Client: &matching[0],
				Text:   fmt.Sprintf("%s is subscribed, but has no permission to receive %s: its JWT denies %s", c.name(), printable(d.subject), printable(pattern)),
				Remedy: "change the permissions in its JWT"})
		}
	}
}

// compareWithPrevious compares c with the same client in the previous snapshot, and sets StuckSince and
// SlowSince of c. It returns the client in the previous snapshot, or nil if it was not connected then.
func (d *diagnosis) compareWithPrevious(server *Server, c *Client) *Client {
	if d.previous == nil || d.previous == d.current { // there is only one snapshot
		return nil
	}
	for s := range d.previous.Servers {
		if previous := &d.previous.Servers[s]; previous.ID == server.ID {
			// The clients are sorted by CID.
			i, found := slices.BinarySearchFunc(previous.Clients, c.CID, func(c Client, cid uint64) int { return cmp.Compare(c.CID, cid) })
			if !found {
				return nil
			}
			client := &previous.Clients[i]
			if c.readNothingSince(client) {
				c.StuckSince = cmp.Or(client.StuckSince, previous.Now)
			}
			if c.Pending >= slowBacklog && client.Pending >= slowBacklog {
				c.SlowSince = cmp.Or(client.SlowSince, previous.Now)
			}
			return client
		}
	}
	return nil
}

// stateOf appends hostAnswers to the reason for a stuck client whose kernel still answers and reports a
// full receive buffer. The client's host and the network then work, so its program must hang.
const hostAnswers = "; its host still answers"

// deafAfter is how long a PING must be unanswered until the client counts as deaf. A healthy client
// may need some seconds: on a slow connection, the PING arrives after the queued data.
const deafAfter = 5 * time.Second

// stateOf returns the state of a connected client, such as deaf, and the reason for it. previous is
// the same client in the previous snapshot, or nil.
func stateOf(server *Server, c, previous *Client) (state, why string) {
	unanswered, silence := time.Duration(c.Unanswered)*time.Millisecond, server.Now.Sub(c.Active)
	if unanswered >= deafAfter && silence >= unanswered { // data that arrived after the PING would show that the client is alive
		return deaf, fmt.Sprintf("has not answered a PING for %s; last data from it %s ago", formatDuration(unanswered), formatDuration(silence))
	}
	queued, suffix := c.Pending, "" // queued: bytes that the client has not read
	if s := c.Socket; s != nil {
		if s.Resent >= deadRetransmits {
			return deaf, fmt.Sprintf("has not acknowledged %s that TCP sent again %d times: its host or the network is down", formatSize(int64(s.Unsent)), s.Resent)
		}
		if s.Full {
			queued, suffix = queued+int64(s.Unsent), hostAnswers
		}
	}
	switch stuckFor := server.Now.Sub(c.StuckSince); {
	case !c.StuckSince.IsZero() && stuckFor >= stuckAfter:
		return stuck, fmt.Sprintf("has read nothing for %s: %s are queued for it%s", formatDuration(stuckFor), formatSize(queued), suffix)
	case c.Pending >= slowBacklog && !c.SlowSince.IsZero():
		return slow, fmt.Sprintf("has been slow for %s: %s are queued for it", formatDuration(server.Now.Sub(c.SlowSince)), formatSize(c.Pending))
	case c.Pending >= slowBacklog:
		return slow, fmt.Sprintf("is slow: %s are queued for it", formatSize(c.Pending))
	case server.Vigil: // it would report an unanswered PING
		return alive, ""
	case previous != nil && c.InMsgs > previous.InMsgs: // the client has sent messages
		return alive, ""
	case c.Socket != nil && c.Socket.Unsent == 0 && previous != nil && c.OutMsgs > previous.OutMsgs:
		return alive, "" // its host has acknowledged the data
	}
	return quiet, ""
}

// readNothingSince reports whether the client has read nothing since the previous snapshot although
// data was queued for it.
func (c *Client) readNothingSince(previous *Client) bool {
	s, old := c.Socket, previous.Socket
	windowStayedClosed := s != nil && old != nil && s.Full && old.Full
	if windowStayedClosed && s.Unsent >= old.Unsent {
		return true
	}
	// If the queue has grown by everything that the server added to it, the client has read nothing.
	// OutBytes does not count protocol lines, so add the shortest possible one for each message.
	added := c.OutBytes - previous.OutBytes + (c.OutMsgs-previous.OutMsgs)*int64(len("MSG a 1 0\r\n\r\n"))
	return previous.Pending > 0 && c.Pending-previous.Pending >= added
}

// disconnectReasons explains the reasons that servers report for closed connections. reason is the
// beginning of the server's text, why is the explanation, and level is the level of the finding.
var disconnectReasons = []struct {
	reason, why string
	level       Level
}{
	{"Stale Connection", "stale connection, it answered no PING", Critical},
	{"Slow Consumer", "slow consumer, too much was queued for it or it read nothing for too long", Critical},
	{"Memory Budget", "it used too much of the broker's memory", Critical},
	{"Maximum", "it exceeded a limit of the server", Critical},
	{"Authentication Expired", "its login expired", Critical},
	{"Credentials Revoked", "its credentials were revoked", Critical},
	{"Write Error", "the connection broke while the server wrote to it", Warning},
	{"Read Error", "the connection broke", Warning},
	{"Kicked", "an operator disconnected it", Warning},
	{"Server Shutdown", "its server stopped", Warning},
	{"Client Closed", "it closed the connection itself", Note},
}

// checkDisconnected reports clients that disconnected in the last hour: for each, only the latest
// disconnect. It does not add failed logins to the report, but returns them.
func (d *diagnosis) checkDisconnected() (failedLogins []Finding) {
	latest := make(map[string]Finding) // by kind, client and subject
	var order []string                 // the keys of latest, in the order in which they were found
	for s := range d.current.Servers {
		server := &d.current.Servers[s]
		for c := range server.Clients {
			client := &server.Clients[c]
			if client.Stop == nil || server.Now.Sub(*client.Stop) > maxDisconnectAge || !d.inAccount(client) {
				continue
			}
			f, ok := d.disconnectFinding(server, client)
			if !ok {
				continue
			}
			key := f.Kind + "\n" + identity(client) + "\n" + f.Client.Subject
			previous, found := latest[key]
			if !found {
				order = append(order, key)
			}
			if !found || previous.Client.Ended.Before(*client.Stop) {
				latest[key] = f
			}
		}
	}
	for _, key := range order {
		if f := latest[key]; f.Kind == kindLogin {
			failedLogins = append(failedLogins, f)
		} else {
			d.add(f)
		}
	}
	return failedLogins
}

// disconnectFinding returns the finding about a closed connection. ok is false if there is nothing
// to report.
func (d *diagnosis) disconnectFinding(server *Server, c *Client) (_ Finding, ok bool) {
	ago := formatDuration(server.Now.Sub(*c.Stop)) + " ago"
	if strings.HasPrefix(c.Reason, "Authentication") && len(c.Subs) == 0 {
		client := newSubscriber(server, c, Subscription{})
		client.State = disconnected
		failed := Finding{Kind: kindLogin, Client: &client, Remedy: "check its credentials",
			Text: fmt.Sprintf("%s from %s could not log in %s: %s", c.name(), c.address(), ago, c.Reason)}
		return failed, d.newConnectionOf(c, "") == nil // nothing to report if the client has logged in since
	}
	for _, sub := range c.Subs {
		if !overlap(sub.Subject, d.subject) {
			continue
		}
		for _, r := range disconnectReasons {
			if !strings.HasPrefix(c.Reason, r.reason) {
				continue
			}
			client := newSubscriber(server, c, sub)
			client.State = disconnected
			f := Finding{Level: r.level, Kind: kindGone, Client: &client,
				Text:   fmt.Sprintf("%s disconnected %s and has not reconnected: %s", c.name(), ago, r.why),
				Remedy: "check that its program runs and can reach a server"}
			if newConnection := d.newConnectionOf(c, sub.Subject); newConnection != nil {
				f.Level, f.Kind, f.Remedy = Note, kindBack, ""
				f.Text = fmt.Sprintf("%s disconnected %s and has reconnected; it missed the messages in between: %s", c.name(), ago, r.why)
			}
			// A client that closed its connection itself and has reconnected needs no finding.
			return f, f.Kind == kindGone || r.level > Note
		}
	}
	return Finding{}, false
}

// identity returns a key that stays the same when a client reconnects.
func identity(c *Client) string {
	if c.Name != "" {
		return c.account() + "\n" + c.User + "\n" + c.Name
	}
	return c.account() + "\n" + c.User + "\n" + c.IP
}

// newConnectionOf returns a newer, open connection of the same client that is subscribed to subject. If
// subject is "", the subscriptions do not matter. It returns nil if the client has not reconnected.
func (d *diagnosis) newConnectionOf(old *Client, subject string) *Client {
	for s := range d.current.Servers {
		for c := range d.current.Servers[s].Clients {
			client := &d.current.Servers[s].Clients[c]
			isSuccessor := client.Stop == nil && client.Start.After(old.Start) && identity(client) == identity(old)
			if !isSuccessor {
				continue
			}
			if subject == "" || slices.ContainsFunc(client.Subs, func(sub Subscription) bool { return sub.Subject == subject }) {
				return client
			}
		}
	}
	return nil
}

// checkStreams reports the streams that store the messages, and their consumers that do not deliver. In a
// cluster, several servers have the same stream, but checkStreams reports it once.
func (d *diagnosis) checkStreams() {
	reported := make(map[string]bool) // by account and name
	for s := range d.current.Servers {
		server := &d.current.Servers[s]
		for i := range server.Streams {
			stream := &server.Streams[i]
			inOtherAccount := d.account != "" && stream.Account != d.account
			if inOtherAccount || !slices.ContainsFunc(stream.Config.Subjects, func(p string) bool { return overlap(p, d.subject) }) {
				continue
			}
			name, hasLeader := printable(stream.name()), d.hasLeader(stream)
			if key := stream.Account + "\n" + name; !reported[key] {
				reported[key] = true
				if !hasLeader {
					d.add(Finding{Level: Critical, Kind: kindStream, Text: fmt.Sprintf("stream %s has no leader, so it stores and delivers nothing", name),
						Remedy: "most of the servers with its replicas are down: check which ones run"})
					continue
				}
				last := ""
				if stream.State.Messages > 0 {
					last = ", the last " + formatDuration(server.Now.Sub(stream.State.Last)) + " ago"
				}
				d.add(Finding{Kind: kindStream,
					Text:   fmt.Sprintf("stream %s stores the messages: it has %s%s", name, count(stream.State.Messages, "message"), last),
					Remedy: "programs that read through a JetStream consumer do not count as subscribers here; see nats consumer report " + name})
			}
			for k := range stream.Consumers {
				if hasLeader {
					d.checkConsumer(server, name, &stream.Consumers[k])
				}
			}
		}
	}
}

// hasLeader reports whether the stream has a leader, or needs none because it is not in a cluster.
func (d *diagnosis) hasLeader(stream *Stream) bool {
	return slices.ContainsFunc(d.current.Servers, func(server Server) bool {
		return slices.ContainsFunc(server.Streams, func(s Stream) bool {
			return s.Account == stream.Account && s.name() == stream.name() && (s.Cluster == nil || s.Cluster.Leader != "")
		})
	})
}

// checkConsumer reports a consumer that does not deliver.
func (d *diagnosis) checkConsumer(server *Server, stream string, c *Consumer) {
	hasLeader := c.Cluster != nil && c.Cluster.Leader != ""
	if hasLeader && server.Name != "" && c.Cluster.Leader != server.Name {
		return // only the consumer's leader has current data
	}
	filters := c.Config.Filters
	if c.Config.Filter != "" {
		filters = append(slices.Clone(filters), c.Config.Filter)
	}
	if len(filters) > 0 && !slices.ContainsFunc(filters, func(p string) bool { return overlap(p, d.subject) }) {
		return
	}
	why, remedy := "", ""
	switch {
	case c.Paused:
		why, remedy = "is paused", "resume it: nats consumer resume "+stream+" "+printable(c.Name)
	case c.Config.MaxUnacked > 0 && c.Unacked >= c.Config.MaxUnacked:
		why = fmt.Sprintf("delivers nothing until its reader acknowledges a message: %s are unacknowledged, as many as max_ack_pending allows", count(c.Unacked, "message"))
		remedy = "check why its readers do not acknowledge"
	case c.Pending > 0 && c.Config.Deliver != "" && !c.Bound: // a push consumer
		why = fmt.Sprintf("has %s to deliver, but its delivery subject has no subscriber", count(c.Pending, "message"))
		remedy = "start the program that reads from it"
	case c.Pending > 0 && c.Config.Deliver == "" && c.Waiting == 0: // a pull consumer
		why = fmt.Sprintf("has %s to deliver, but no program requests them", count(c.Pending, "message"))
		remedy = "start the program that reads from it"
	default:
		return
	}
	d.add(Finding{Level: Warning, Kind: kindConsumer, Text: fmt.Sprintf("consumer %s of stream %s %s", printable(c.Name), stream, why), Remedy: remedy})
}

// maxIdle is the maximum number of names in the finding of reportIdle.
const maxIdle = 3

// reportIdle reports clients that have no subscription and have published nothing. Perhaps the server has
// refused their subscription.
func (d *diagnosis) reportIdle() {
	var names []string
	for s := range d.current.Servers {
		for c := range d.current.Servers[s].Clients {
			client := &d.current.Servers[s].Clients[c]
			isOpenClient := client.Stop == nil && client.Kind == "Client"
			isIdle := len(client.Subs) == 0 && client.InMsgs == 0
			if isOpenClient && isIdle && d.inAccount(client) {
				names = append(names, client.name())
			}
		}
	}
	if len(names) == 0 {
		return
	}
	more := ""
	if n := len(names) - maxIdle; n > 0 {
		names, more = names[:maxIdle], fmt.Sprintf(" and %d more", n)
	}
	d.add(Finding{Kind: kindIdle, Text: fmt.Sprintf("connected, but without any subscription: %s%s", strings.Join(names, ", "), more),
		Remedy: "if it should have one, the server may have refused it: look for \"Permissions Violation\" in the logs, or run this command with the client's credentials"})
}

// maxSimilar limits the number of similar subscriptions in a report.
const maxSimilar = 20

// checkSimilar reports subscriptions that nearly match the subject, for example because of a typo. If
// several clients have the same subscription, it is reported once.
func (d *diagnosis) checkSimilar() {
	type subscription struct {
		f    Finding
		more int // number of further subscriptions to the same subject
	}
	similar := make(map[string]*subscription) // by subject
	var order []string                        // the keys of similar, in the order in which they were found
	for s := range d.current.Servers {
		server := &d.current.Servers[s]
		for c := range server.Clients {
			client := &server.Clients[c]
			if client.Stop != nil {
				continue
			}
			for _, sub := range client.Subs {
				if known := similar[sub.Subject]; known != nil {
					known.more++
					continue
				}
				if overlap(sub.Subject, d.subject) || isInternal(sub.Subject) {
					continue
				}
				if why := explainMiss(sub.Subject, d.subject); why != "" {
					subscribed := newSubscriber(server, client, sub)
					similar[sub.Subject] = &subscription{f: Finding{Kind: kindNear, Client: &subscribed, Text: why}}
					order = append(order, sub.Subject)
				}
			}
		}
	}
	for _, pattern := range order[:min(len(order), maxSimilar)] {
		s := similar[pattern]
		name := (&Client{Name: s.f.Client.Name, User: s.f.Client.User}).name()
		if s.f.Client.Name == "" && s.f.Client.User == "" {
			name = s.f.Client.Address
		}
		if s.more > 0 {
			name += fmt.Sprintf(" (and %d more)", s.more)
		}
		s.f.Text = fmt.Sprintf("%s is subscribed to %s, not %s: %s", name, printable(pattern), printable(d.subject), s.f.Text)
		d.add(s.f)
	}
}

// isInternal reports whether a subject belongs to NATS itself, such as $JS.API, or is an inbox.
func isInternal(pattern string) bool {
	return strings.HasPrefix(pattern, "$") || strings.HasPrefix(pattern, "_")
}
